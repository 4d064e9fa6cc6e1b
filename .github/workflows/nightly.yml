name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: [check, unit, e2e, faults, sim, compat, packages]
    runs-on: ubuntu-24.04
    # As in ci.yml, but on Node 22, where the socket suites also test uWebSockets.js.
    container:
      image: node:22-bookworm
      options: --privileged --init --shm-size 1g
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade test builds an earlier commit.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.step }}
        env:
          TEST_SET: nightly
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: reports-${{ matrix.step }}
          path: |
            reports
            /tmp/orlop-soak-*

  suites:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command:
          - npm run faults -- cluster
          - npm run faults -- crash --small
    runs-on: ubuntu-24.04
    # As in ci.yml.
    container:
      image: node:22-bookworm
      options: --privileged --init --shm-size 1g
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run --install-only
      - run: ${{ matrix.command }}

  # The step `hosts` of .ci/run. It starts containers itself, so it runs directly on the machine.
  hosts:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command:
          - npx vitest run test/deploy
          - test/ansible/run.sh
          - SUITE=aws test/ansible/run.sh
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo apt-get update
      - run: >-
          sudo apt-get install --yes --no-install-recommends
          buildah podman runc debootstrap debian-archive-keyring iproute2 prometheus
      - run: npm ci
      - run: sudo env "PATH=$PATH" TEST_SET=nightly ${{ matrix.command }}
