# Updates the Python pins. They must be resolved together, which Dependabot does not do for a constraints file.
name: Update Python pins

on:
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Installs new releases, so it has no write permission.
  resolve:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    outputs:
      pins: ${{ steps.refresh.outputs.pins }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - id: refresh
        run: |
          PYTHON=python scripts/refresh-constraints
          echo "pins=$(tar -cz constraints/constraints.txt constraints/bundle.json | base64 -w0)" >>"$GITHUB_OUTPUT"

  propose:
    needs: resolve
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      actions: write
      contents: write
      pull-requests: write
    steps:
      - uses: actions/checkout@v7
      - env:
          GH_TOKEN: ${{ github.token }}
          PINS: ${{ needs.resolve.outputs.pins }}
          BRANCH: update-python-pins
        run: |
          # shellcheck disable=SC2094 # tar reads the archive, not the file
          for file in constraints/constraints.txt constraints/bundle.json; do base64 -d <<<"$PINS" | tar -xzO "$file" >"$file"; done
          if git diff --quiet; then exit 0; fi
          git switch -c "$BRANCH"
          git -c user.name='github-actions[bot]' -c user.email='41898282+github-actions[bot]@users.noreply.github.com' \
            commit -am 'Update the Python pins'
          git push --force origin "$BRANCH"
          if [ "$(gh pr list --head "$BRANCH" --json number --jq length)" = 0 ]; then
            gh pr create --head "$BRANCH" --title 'Update the Python pins' --body 'Written by scripts/refresh-constraints.'
          fi
          # A push with this token starts no workflow.
          gh workflow run gate.yml --ref "$BRANCH"
