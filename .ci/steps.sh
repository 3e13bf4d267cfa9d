# shellcheck shell=bash
# Runs the steps of a script side by side, and prints a table of their results. The step NAME is the function `step_NAME`.

steps=()
declare -A needs after inputs is_preparation is_chosen is_skipped
logs=target/ci
# An empty file per step and state of its inputs with which it has passed.
passed=target/passed
# Files and folders on which all steps depend.
common_inputs=()
# Seconds after which a run without arguments begins no further step that has inputs. The next run finds it undone.
last_start=
too_late='NOT RUN, left for the next run'

# Declares a step. It can name only steps that were declared before.
#
#   step NAME [--needs "STEP..."] [--after "STEP..."] [--inputs "PATH..."] [--preparation]
#
# --needs: these run first, and must pass. --after: if these run, they end first. --inputs: the step is skipped if it has passed
# with the same contents of these files and folders. --preparation: it runs only if another step needs it.
step() {
    local name=$1
    steps+=("$name")
    needs[$name]='' after[$name]='' inputs[$name]=''
    while shift && [ $# -gt 0 ]; do
        case $1 in
            --needs) shift && needs[$name]=$1 ;;
            --after) shift && after[$name]=$1 ;;
            --inputs) shift && inputs[$name]=$1 ;;
            --preparation) is_preparation[$name]=1 ;;
        esac
    done
}

# Prints the facts about this machine on which all steps depend.
describe_machine() { id -u && uname -srm && rustc --version && { python3 --version 2>/dev/null || true; }; }

# Prints the path of the file that says that a step has passed with the present contents of its inputs, as git's index has them.
# Fails if one of the inputs does not exist.
record_of() {
    local paths state
    read -r -d '' -a paths <<<"${inputs[$1]}" || true
    state=$(git ls-files --stage --error-unmatch -- "${common_inputs[@]}" "${paths[@]}") || return
    echo "$passed/$1.$({ echo "$state" && describe_machine; } | git hash-object --stdin)"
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

# Chooses the steps that can find something.
choose_changed() {
    local name record
    for name in "${steps[@]}"; do
        [ -z "${is_preparation[$name]-}" ] || continue
        if [ -n "${inputs[$name]}" ] && record=$(record_of "$name") && [ -e "$record" ]; then
            is_skipped[$name]=1
        else
            choose "$name"
        fi
    done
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
    local name=$1 outcome=ok other began record
    for other in ${needs[$name]} ${after[$name]}; do await "$other"; done
    for other in ${needs[$name]}; do
        grep -q ' ok$' "$logs/$other.result" || outcome="NOT RUN, needs $other"
    done
    began=$SECONDS
    if [ "$outcome" = ok ] && [ -n "${inputs[$name]}" ] && [ -n "$last_start" ] && [ "$began" -ge "$last_start" ]; then
        outcome=$too_late
    fi
    : >"$logs/$name.log"
    if [ "$outcome" = ok ]; then
        echo "-- $name begins ($SECONDS s)"
        # In the condition of `if` or `||`, the shell would ignore errors inside the step.
        set +e
        (
            set -e
            if [ -n "${inputs[$name]}" ]; then
                record=$(record_of "$name")
                rm -f "$record"
            fi
            "step_$name"
            # A step that has left out a check has not passed it.
            if [ -n "${inputs[$name]}" ] && ! grep -q 'NOT TESTED' "$logs/$name.log"; then : >"$record"; fi
        ) >"$logs/$name.log" 2>&1 </dev/null
        # shellcheck disable=SC2181
        [ $? = 0 ] || outcome=FAILED
    fi
    echo "$began $((SECONDS - began)) $outcome" >"$logs/$name.ended"
    mv "$logs/$name.ended" "$logs/$name.result"
}

# Runs the named steps, or with `--all` all of them, or else those that can find something. Fails if one has failed.
run_steps() {
    local name began took outcome status=0 running=() left
    [ "$*" != --all ] || set -- "${steps[@]}"
    if [ $# = 0 ]; then choose_changed; else last_start=; fi
    for name; do choose "$name"; done
    rm -rf "$logs" && mkdir -p "$logs" "$passed"
    logs=$(realpath "$logs")
    passed=$(realpath "$passed")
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
    # A reader may see only the end of the output.
    for name in "${steps[@]}"; do
        if grep -qs ' FAILED$' "$logs/$name.result"; then
            printf '\n== %s has failed, and ends with:\n%s\n' "$name" "$(tail -n 40 "$logs/$name.log")"
        fi
    done
    printf '\n%-14s %8s %8s  %s\n' step start seconds result
    for name in "${steps[@]}"; do
        if [ -n "${is_chosen[$name]-}" ]; then
            read -r began took outcome <"$logs/$name.result"
            printf '%-14s %8s %8s  %s\n' "$name" "$began" "$took" "$outcome"
            [ "$outcome" = ok ] || [ "$outcome" = "$too_late" ] || status=1
        elif [ -n "${is_skipped[$name]-}" ]; then
            printf '%-14s %8s %8s  %s\n' "$name" '' '' 'skipped, has passed with these inputs'
        fi
    done
    printf '%-14s %8s %8s\n' all 0 "$SECONDS"
    return $status
}
