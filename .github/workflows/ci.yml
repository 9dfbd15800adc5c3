name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Warnings are errors, so the Rust version is fixed. The end-to-end tests need Debian 12.
      image: rust:1.95-bookworm
      # They create namespaces and loop devices, and mount overlays below /tmp, which must not be one itself.
      options: --privileged --init --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/pacemaker-source
      - run: rustup component add clippy rustfmt
      - run: .ci/run
