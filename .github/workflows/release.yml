# Publishes the npm packages, the image and the chart; see CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  # Runs the development dependencies, and therefore has no credentials for publishing.
  pack:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    outputs:
      image: ${{ steps.names.outputs.image }}
      charts: ${{ steps.names.outputs.charts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
          package-manager-cache: false
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - id: names
        name: Derive the names, which a registry wants in lower case
        run: |
          echo "image=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
          echo "charts=oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts" >>"$GITHUB_OUTPUT"
      - run: npm ci
      - name: Check the tag against the versions, and pack
        env:
          IMAGE: ${{ steps.names.outputs.image }}
        run: >-
          node scripts/packRelease.mjs
          --tag "$GITHUB_REF_NAME" --source "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" --image "$IMAGE"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build/release
          if-no-files-found: error

  # Tarballs for Node 22 have uws-pack; see CONTRIBUTING.md. The job `test`
  # checks that the recorded hashes are those of the installed package.
  uws-binaries:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/checkout@v5
        with:
          repository: uNetworking/uWebSockets.js
          ref: v20.49.0
          path: build/uws-official
          persist-credentials: false
      - name: Compare the binaries of uws-pack with the official ones
        working-directory: build/uws-official
        run: sha256sum --check --strict ../../docs/uws-pack.sha256

  test:
    needs: pack
    uses: ./.github/workflows/ci.yml

  image:
    needs: [pack, test, uws-binaries]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      # Also tags `latest`, except for a prerelease.
      - id: metadata
        uses: docker/metadata-action@v5
        with:
          images: ${{ needs.pack.outputs.image }}
          tags: type=semver,pattern={{version}}
      - uses: docker/build-push-action@v6
        with:
          context: .
          platforms: linux/amd64,linux/arm64
          tags: ${{ steps.metadata.outputs.tags }}
          labels: ${{ steps.metadata.outputs.labels }}
          provenance: mode=max
          push: true

  # After the image, which the chart refers to.
  chart:
    needs: [pack, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - env:
          TOKEN: ${{ github.token }}
          CHARTS: ${{ needs.pack.outputs.charts }}
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push "chart/orlop-${GITHUB_REF_NAME#v}.tgz" "$CHARTS"

  # Last, because npm never accepts a version twice. One job each, so that one can be run again.
  npm:
    needs: chart
    strategy:
      fail-fast: false
      matrix:
        package: [orlop, orlop-client]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      # Its npm supports trusted publishing.
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          registry-url: https://registry.npmjs.org
      - env:
          PACKAGE: ${{ matrix.package }}
          DIST_TAG: ${{ contains(github.ref_name, '-') && 'next' || 'latest' }}
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: >-
          npm publish "./npm/$PACKAGE-${GITHUB_REF_NAME#v}.tgz"
          --provenance --access public --tag "$DIST_TAG"
