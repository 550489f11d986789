# Runs and reports the steps of .ci/run. A step that cannot run here says why and exits with 3. It then counts as skipped, or as
# failed if STRICT=1.
step_limit_s=1200
failure_lines_max=15
outputs=$(mktemp -d)
trap 'rm -rf "$outputs"' EXIT
touch "$outputs"/{summary,failures,queued,ended,background}
queued=()

# What a step's output says of its failure: names of tests, their errors and seeds; else lines that look like errors; else
# how it ended.
failure_lines() {
  local plain=$1.plain
  sed 's/\x1b\[[0-9;]*[A-Za-z]//g' "$1" | cut -c -200 >"$plain"
  if grep -aqE '^ *FAIL ' "$plain"; then
    grep -aE '^ *FAIL |^ *[A-Za-z]*Error: |SEED=|\bseed:' "$plain"
  elif ! grep -aE '×|✗|[Ee]rror( TS[0-9]+)?:|ERROR|FAILED|SUMMARY: ' "$plain"; then
    grep -avE '^ *$' "$plain" | tail -n 5
  fi | awk '!seen[$0]++' | head -n "$failure_lines_max" | sed 's/^ */    /'
}

# timeout leads a process group. What outlives its SIGTERM there, such as a blocked event loop, is named and killed.
limited() {
  timeout --kill-after=30 "$step_limit_s" "$@" &
  local group=$! code
  wait $group
  code=$?
  if [ $code = 124 ] || [ $code = 137 ]; then
    sleep 10
    ps -eo pgid=,stat=,pcpu=,wchan=,args= | awk -v group=$group '$1 == group { $1 = "ERROR: still running:"; print }'
    kill -KILL -- -$group 2>/dev/null
  fi
  return $code
}

step() {
  local name=$1 start=$SECONDS code seconds output verdict=FAILED why
  output=$(mktemp -p "$outputs")
  shift
  printf '\n=== %s\n' "$name"
  # A process that a step leaves behind keeps the pipe open: tee has a limit of its own.
  limited "$@" </dev/null 2>&1 | timeout $((step_limit_s + 60)) tee "$output"
  code=${PIPESTATUS[0]}
  seconds=$((SECONDS - start))
  case $code in
    0) verdict=ok why= ;;
    3) [ "${STRICT:-}" = 1 ] || verdict=skipped; why=' (cannot run here; reason above)' ;;
    124 | 137) why=" (over $step_limit_s s)" ;;
    *) why=" (exit $code)" ;;
  esac
  printf '%-7s %4d s  %s%s\n' "$verdict" "$seconds" "$name" "$why" >>"$outputs/summary"
  [ $verdict != FAILED ] || printf '%s:\n%s\n\n' "$name" "$(failure_lines "$output")" >>"$outputs/failures"
  printf -- '--- %s: exit %d, %d s\n' "$name" "$code" "$seconds"
  echo "$name" >>"$outputs/ended"
}

# Adds a step for start_background.
background() {
  echo "$1" >>"$outputs/queued"
  queued+=("$(printf '%q ' "$@")")
}

# Runs the queued steps one after another, on the CPU time that other steps leave.
start_background() {
  {
    renice -n 19 -p $BASHPID >/dev/null
    # On a slow machine, little CPU time is left over.
    step_limit_s=$((2 * step_limit_s))
    for each in "${queued[@]}"; do eval "step $each"; done
  } >"$(mktemp -p "$outputs" background.XXXXXX)" 2>&1 &
  queued=()
}

# tests FILE... [-t 'NAME|NAME']: vitest, which here fails unless every file and name matches a test.
tests() {
  npx vitest run --reporter=minimal --reporter="$FILTER_REPORTER" "$@"
}
export FILTER_REPORTER=$(realpath "$(dirname "${BASH_SOURCE[0]}")")/filter-reporter.mjs
export -f tests

count() { grep -c "^$1 " "$outputs/summary"; }

finish() {
  wait
  cat "$outputs"/background*
  grep -vxFf "$outputs/ended" "$outputs/queued" | sed 's/.*/FAILED     ? s  & (never reported a result)/' >>"$outputs/summary"
  printf '\n%s\ntotal   %4d s, %d skipped\n\n' "$(cat "$outputs/summary")" "$SECONDS" "$(count skipped)"
  cat "$outputs/failures"
  printf '%d passed, %d failed\n' "$(count ok)" "$(count FAILED)"
  [ "$(count FAILED)" -eq 0 ]
}
