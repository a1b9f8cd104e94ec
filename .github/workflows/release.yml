# Builds, signs and publishes the release of a tag such as v0.3.0, and its container images. See docs/contributing/README.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/debian.yml
    with:
      target: test
      minutes: 90

  # Holds the signing key, so it has no write permission.
  build:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    environment: release
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names the version of the sources
        run: |
          version=$(python3 -c 'import cloudless; print(cloudless.__version__)')
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "::error::cloudless/__init__.py has version $version"; exit 1; }
      - run: scripts/setup
      - name: make release
        env:
          KEY: ${{ secrets.RELEASE_KEY }}
          CLOUDLESS_RELEASE_KEY: ${{ runner.temp }}/release-key.json
        run: |
          # Without this check the build would generate a key that no device trusts.
          [ -n "$KEY" ] || { echo "::error::the secret RELEASE_KEY is not set; see docs/contributing/README.md"; exit 1; }
          trap 'rm -f "$CLOUDLESS_RELEASE_KEY"' EXIT
          (umask 077 && printf '%s\n' "$KEY" >"$CLOUDLESS_RELEASE_KEY")
          unset KEY
          make release
          cp -rL dist/latest "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: ${{ runner.temp }}/release
          compression-level: 0
          if-no-files-found: error

  images:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for target in coordinator device; do
            docker buildx build --file deployments/docker/Dockerfile --target "$target" --platform linux/amd64,linux/arm64 \
              --sbom true --tag "ghcr.io/${GITHUB_REPOSITORY,,}-$target:${GITHUB_REF_NAME#v}" --push .
          done

  publish:
    needs: [build, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          flags=(--verify-tag --notes "See CHANGELOG.md for the changes, and docs/upgrades.md#releases to check the signature.")
          [[ $GITHUB_REF_NAME =~ ^v[0-9.]+$ ]] || flags+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" release/*
