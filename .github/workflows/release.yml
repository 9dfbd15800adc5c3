name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    # The release run has two hours, without the installation of its packages and the packaging afterwards.
    timeout-minutes: 210
    container:
      # Programs that are built on Debian 12 also load on Debian 13 and RHEL 9, which the build checks.
      image: rust:1.95-bookworm
      # For the end-to-end tests, as in ci.yml.
      options: --privileged --init --volume /dev:/dev --volume /tmp
    env:
      # Nothing is built twice, so the state for that would only fill the disk.
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the previous release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/pacemaker-source
      - run: rustup component add clippy rustfmt
      - run: cargo xtask setup --release
      # The next step packages the programs that this one has built and tested.
      - run: cargo xtask test --release-run
      - run: cargo xtask release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: |
            target/dist
            target/release-notes.md

  # A separate job, so that no build script runs with the permission to write.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file release-notes.md dist/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
