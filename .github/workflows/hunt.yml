# Runs the simulator on seeds that have never run before, aims at the last week's changes to the kernel, and keeps the reduced script of each failure.
name: Hunt
on:
  schedule:
    - cron: "23 */6 * * *"
  workflow_dispatch:
    inputs:
      minutes:
        description: How long to search, in minutes (at most 240)
        default: "60"
permissions:
  contents: read
concurrency:
  group: hunt
jobs:
  hunt:
    # A private repository pays for its runners, so it must opt in to the schedule.
    if: github.event_name != 'schedule' || !github.event.repository.private || vars.SCHEDULED_TESTS == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 345
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - name: Search for failures
        timeout-minutes: 330 # This step ends before the job does, so that the scripts are still uploaded.
        shell: bash # Naming the shell enables pipefail.
        env:
          MINUTES: ${{ inputs.minutes || '60' }}
        run: |
          mkdir hunt
          since=$(git rev-list -1 --first-parent --before='7 days ago' HEAD)
          npm run --silent sim -- hunt --since "${since:-HEAD}" --first fresh --minutes "$MINUTES" --keep-going --verbose --save hunt | tee hunt/summary.txt
      - name: Keep the scripts of the failures
        if: ${{ failure() || cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: failures-${{ github.run_number }}-${{ github.run_attempt }}
          path: hunt
          retention-days: 90
