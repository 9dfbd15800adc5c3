name: Pacemaker's source
description: Fetches the tree with the scheduler's conformance cases, and names it in PACEMAKER_SOURCE.

runs:
  using: composite
  steps:
    # It lies outside of the checkout, which must stay clean. Nothing in it is built or executed.
    - shell: bash
      env:
        COMMIT: 0a519a6e6b1663bb655b3f81afffff70529c50c4
      run: |
        tree="$RUNNER_TEMP/pacemaker"
        git init --quiet "$tree"
        git -C "$tree" fetch --quiet --depth 1 https://github.com/ClusterLabs/pacemaker "$COMMIT"
        git -C "$tree" checkout --quiet FETCH_HEAD
        echo "PACEMAKER_SOURCE=$tree" >>"$GITHUB_ENV"
