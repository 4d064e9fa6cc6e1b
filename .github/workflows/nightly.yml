name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    name: ${{ matrix.part }} ${{ matrix.shard }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { part: quick }
          - { part: e2e, shard: 1/3 }
          - { part: e2e, shard: 2/3 }
          - { part: e2e, shard: 3/3 }
          - { part: faults }
          - { part: sim, shard: 1/2 }
          - { part: sim, shard: 2/2 }
          - { part: compat }
          - { part: packages }
          - { part: soak }
    runs-on: ubuntu-24.04
    # As in ci.yml, but on the image's Node, where the socket suites also test uWebSockets.js.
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
      - run: .ci/run ${{ matrix.part }}
        env:
          TIER: nightly
          SHARD: ${{ matrix.shard }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: reports-${{ matrix.part }}-${{ strategy.job-index }}
          path: |
            reports
            /tmp/orlop-soak-*

  suites:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command:
          - npm run test:cluster
          - npm run test:crash -- --small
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

  # These start containers themselves, so they run directly on the machine.
  deployment:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command:
          - npm run test:deploy
          - npm run test:ansible
          - PROJECT=ansible-aws npm run test:ansible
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
      - run: sudo env "PATH=$PATH" ${{ matrix.command }}
