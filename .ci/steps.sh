# shellcheck shell=bash
# Runs the steps of a script side by side, and prints a table of their results. The step NAME is the function `step_NAME`.

steps=()
declare -A needs after is_idle is_chosen
logs=${CARGO_TARGET_DIR:-target}/ci

# Declares a step. It can name only steps that were declared before.
#
#   step NAME [--needs "STEP..."] [--after "STEP..."] [--idle]
#
# --needs: these run first, and must pass. --after: if these run, they end first. --idle: it uses only idle processors.
step() {
    local name=$1
    steps+=("$name")
    needs[$name]='' after[$name]=''
    while shift && [ $# -gt 0 ]; do
        case $1 in
            --needs) shift && needs[$name]=$1 ;;
            --after) shift && after[$name]=$1 ;;
            --idle) is_idle[$name]=1 ;;
        esac
    done
}

choose() {
    local other
    if [ -z "${needs[$1]+known}" ]; then
        printf 'there is no step "%s"\nhint: the steps are %s\n' "$1" "${steps[*]}" >&2
        exit 2
    fi
    is_chosen[$1]=1
    for other in ${needs[$1]}; do choose "$other"; done
}

# Waits until a step has ended. If it does not run, waits for the steps before it.
await() {
    local other
    if [ -n "${is_chosen[$1]-}" ]; then
        until [ -e "$logs/$1.result" ]; do sleep 0.5; done
    else
        for other in ${after[$1]}; do await "$other"; done
    fi
}

# Runs a step when its turn has come. The file STEP.result gets its start, its duration and its outcome.
run_step() {
    local name=$1 outcome=ok other began
    for other in ${needs[$name]} ${after[$name]}; do await "$other"; done
    for other in ${needs[$name]}; do
        grep -q ' ok$' "$logs/$other.result" || outcome="NOT RUN, needs $other"
    done
    began=$SECONDS
    : >"$logs/$name.log"
    if [ "$outcome" = ok ]; then
        echo "-- $name begins ($SECONDS s)"
        # In the condition of `if` or `||`, the shell would ignore errors inside the step.
        set +e
        (
            set -e
            if [ -n "${is_idle[$name]-}" ] && command -v chrt >/dev/null; then chrt --idle --pid 0 $BASHPID; fi
            "step_$name"
        ) >"$logs/$name.log" 2>&1 </dev/null
        # shellcheck disable=SC2181
        [ $? = 0 ] || outcome=FAILED
    fi
    echo "$began $((SECONDS - began)) $outcome" >"$logs/$name.ended"
    mv "$logs/$name.ended" "$logs/$name.result"
}

# Runs the named steps, or all. Fails if one has not passed.
run_steps() {
    local name began took outcome status=0 running=() left
    [ $# -gt 0 ] || set -- "${steps[@]}"
    for name; do choose "$name"; done
    rm -rf "$logs" && mkdir -p "$logs"
    logs=$(realpath "$logs")
    # Each step gets a group of processes, so that none outlives an interrupted run.
    set -m
    trap 'for group in $(jobs -p); do kill -- "-$group" 2>/dev/null || true; done' EXIT
    for name in "${steps[@]}"; do
        if [ -n "${is_chosen[$name]-}" ]; then
            run_step "$name" &
            running+=("$name")
        fi
    done
    set +m
    set -- "${running[@]}"
    while [ ${#running[@]} -gt 0 ]; do
        sleep 0.5
        left=()
        for name in "${running[@]}"; do
            if [ -e "$logs/$name.result" ]; then
                printf '\n== %s (%s s)\n%s\n' "$name" "$SECONDS" "$(cat "$logs/$name.log")"
            else
                left+=("$name")
            fi
        done
        running=("${left[@]}")
    done
    wait
    printf '\n%-14s %8s %8s  %s\n' step start seconds result
    for name; do
        read -r began took outcome <"$logs/$name.result"
        printf '%-14s %8s %8s  %s\n' "$name" "$began" "$took" "$outcome"
        [ "$outcome" = ok ] || status=1
    done
    printf '%-14s %8s %8s\n' all 0 "$SECONDS"
    return $status
}
