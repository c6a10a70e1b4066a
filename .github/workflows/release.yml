# Builds and publishes the binaries and the image for a version tag. See docs/dev/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    # Naming the shell enables pipefail.
    shell: bash

env:
  BUILD_COMMIT: ${{ github.sha }}

jobs:
  verify:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag and the changelog
        id: version
        run: |
          scripts/ci/release-notes.sh "$GITHUB_REF_NAME"
          echo "version=${GITHUB_REF_NAME#v}" >>"$GITHUB_OUTPUT"
      - uses: ./.github/actions/rust
      - run: cargo test --locked

  build:
    needs: verify
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      ARCH: ${{ matrix.arch }}
      VERSION: ${{ needs.verify.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image
        run: |
          docker build --build-arg PROFILE=dist --build-arg "BUILD_COMMIT=${BUILD_COMMIT:0:7}" --provenance=false \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.revision=$BUILD_COMMIT" \
            --label "org.opencontainers.image.version=$VERSION" \
            --tag "hypercache:$VERSION" .
      - name: Build the image that replaces Redis
        run: |
          docker build --build-arg PROFILE=dist --build-arg "BUILD_COMMIT=${BUILD_COMMIT:0:7}" --provenance=false \
            --target redis --tag "hypercache:$VERSION-redis" .
      - name: Check that the image starts and reports its version
        run: |
          docker run --detach --pull never --name node "hypercache:$VERSION"
          trap 'docker logs node' EXIT
          timeout 60 sh -c 'until docker exec node hypercache healthcheck --url http://127.0.0.1:9080/health/ready; do sleep 1; done'
          docker exec node hypercache --version | grep -F "$VERSION" | grep -F "${BUILD_COMMIT:0:7}"
          docker stop node
      - name: Package the image and its binaries
        run: |
          name=hypercache-$VERSION-linux-$ARCH
          mkdir assets "$name"
          for binary in hypercache loadgen; do docker cp "node:/usr/local/bin/$binary" "$name/"; done
          cp CHANGELOG.md LICENSE "$name/"
          tar --owner=0 --group=0 -czf "assets/$name.tar.gz" "$name"
          docker save "hypercache:$VERSION" | gzip >"assets/hypercache-$VERSION-image-$ARCH.tar.gz"
          docker save "hypercache:$VERSION-redis" | gzip >"assets/hypercache-$VERSION-redis-image-$ARCH.tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: assets-${{ matrix.arch }}
          path: assets
          if-no-files-found: error

  publish:
    needs: [verify, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      VERSION: ${{ needs.verify.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          pattern: assets-*
          path: assets
          merge-multiple: true
      - name: Assemble the multi-architecture image
        run: |
          buildah manifest create release
          for arch in amd64 arm64; do
            gunzip <"assets/hypercache-$VERSION-image-$arch.tar.gz" >"$arch.tar"
            buildah manifest add release "docker-archive:$arch.tar"
          done
          buildah manifest push --all --format oci release "oci-archive:assets/hypercache-$VERSION-image.oci.tar"
      - name: Push the image
        if: vars.IMAGE_REGISTRY != ''
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
          NAME: ${{ vars.IMAGE_NAME || github.repository }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          REGISTRY_PASSWORD: ${{ vars.REGISTRY_USER == '' && github.token || secrets.REGISTRY_PASSWORD }}
        run: |
          buildah login --username "$REGISTRY_USER" --password-stdin "$REGISTRY" <<<"$REGISTRY_PASSWORD"
          # Docker's format, because OCI has no HEALTHCHECK.
          buildah manifest push --all --format v2s2 release "docker://$REGISTRY/${NAME,,}:$VERSION"
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd assets && sha256sum hypercache-* >SHA256SUMS)
          options=(--verify-tag --title "HyperCache $VERSION" --notes-file -)
          if [[ $VERSION == *-* ]]; then options+=(--prerelease); fi
          scripts/ci/release-notes.sh "$GITHUB_REF_NAME" | gh release create "$GITHUB_REF_NAME" "${options[@]}" assets/*
