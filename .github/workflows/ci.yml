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
    name: plain CI on Node ${{ matrix.node }}
    strategy:
      fail-fast: false
      matrix:
        # 24 is the image's Node. On 22, the suites about sockets also test uWebSockets.js.
        node: [22, 24]
    runs-on: ubuntu-24.04
    # .ci/run installs Debian's packages as root, and its tests make network and mount namespaces.
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --privileged --init --shm-size 1g
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The tests build the previous release, and compare the golden files with its.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: reports-${{ matrix.node }}
          path: reports

  unit:
    name: unit tests on ${{ matrix.os }} and Node ${{ matrix.node }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, node: 20 }
          - { os: ubuntu-24.04, node: 26 }
          - { os: macos-15, node: 24 }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: .ci/run check unit

  # test/deploy uses a stand-in for the base image and no engine. This job uses the real ones.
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
