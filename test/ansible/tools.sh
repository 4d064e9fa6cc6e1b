# Sourced by lint.sh and run.sh. Puts the pinned ansible-core and ansible-lint on the PATH, and
# installs them from conda-forge on first use.

readonly ANSIBLE_CORE=2.20.3 ANSIBLE_LINT=26.3.0
readonly CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/orlop
readonly TOOLS=$CACHE/ansible-$ANSIBLE_CORE-lint-$ANSIBLE_LINT

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}

if [ ! -e "$TOOLS/.complete" ]; then
  command -v micromamba >/dev/null ||
    fail 'micromamba is missing; it installs Ansible. See https://mamba.readthedocs.io'
  rm -rf "$TOOLS"
  micromamba create --yes --quiet --prefix "$TOOLS" --override-channels --channel conda-forge \
    "ansible-core=$ANSIBLE_CORE" "ansible-lint=$ANSIBLE_LINT"
  touch "$TOOLS/.complete"
fi

# Ansible refuses to run under a locale that is not UTF-8.
export PATH=$TOOLS/bin:$PATH LC_ALL=C.UTF-8
