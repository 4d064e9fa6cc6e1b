#!/usr/bin/env bash
#
# npm run lint:ansible: checks the syntax of every playbook, then runs ansible-lint.
set -euo pipefail
cd "$(dirname "$0")/../../ansible"
source ../test/ansible/tools.sh

# Ansible refuses non-blocking standard streams, which it can inherit from npm.
{
  ansible-playbook --syntax-check ./*.yml
  ansible-lint --profile production
} </dev/null 2>&1 | cat
