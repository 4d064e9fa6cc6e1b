name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: Node ${{ matrix.node }}
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24, 26]
    runs-on: ubuntu-24.04
    # .ci/run installs Debian's packages as root, and its tests make network and mount namespaces.
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --privileged --init --shm-size 1g
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: reports-node-${{ matrix.node }}
          path: reports

  # test:deploy uses a stand-in for the base image and no engine. This job uses the real ones.
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    env:
      COMPOSE_FILE: deploy/compose.yaml
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --tag orlop .
      - run: docker compose up --detach
      - name: Wait for the nodes, Prometheus and Grafana
        run: |
          for path in 7700/readyz 7710/readyz 7720/readyz 9090/-/ready 3000/api/health; do
            curl --fail --silent --show-error --retry 60 --retry-delay 2 --retry-all-errors \
              "http://127.0.0.1:$path"
          done
      - run: docker compose exec -T orlop-1 orlop set greeting hello --level all
      - if: failure()
        run: docker compose logs
