# shellcheck shell=bash
# Gives each host of `logins.sh` a cgroup. The lab has priority over the rest of the machine.
# shellcheck disable=SC2154

# `cpu_microseconds` prints the time of the host $1, or of `.` for all. Version 1 has a tree for quotas and one for the time used.
if [ -e /sys/fs/cgroup/cpu/cpu.shares ]; then
    groups=(/sys/fs/cgroup/{cpu,cpuacct}/"${lab##*/}") weight=(cpu.shares 65536)
    cpu_microseconds() { echo $(($(<"${groups[1]}/$1/cpuacct.usage") / 1000)); }
    write_quota() { echo "$3" >"$1/cpu.cfs_period_us" && echo "${2/#0/-1}" >"$1/cpu.cfs_quota_us"; }
else
    groups=("/sys/fs/cgroup/${lab##*/}") weight=(cpu.weight 6400)
    cpu_microseconds() { sed -n 's/^usage_usec //p' "${groups[0]}/$1/cpu.stat"; }
    write_quota() { echo "${2/#0/max} $3" >"$1/cpu.max"; }
fi
remove_groups() { find "${groups[@]}" -depth -type d -delete 2>/dev/null || [ ! -e "${groups[0]}" ]; }
trap 'clean_up; within 10 "the cgroups are empty" remove_groups' EXIT
mkdir -p "${groups[@]}"
[ ${#groups[@]} = 2 ] || echo +cpu | tee "${groups[0]}"/{..,.}/cgroup.subtree_control >/dev/null
echo "${weight[1]}" >"${groups[0]}/${weight[0]}"

# Moves this shell into the cgroups of a host.
enter() { local group && for group in "${groups[@]}"; do mkdir -p "$group/$1" && echo $BASHPID >"$group/$1/cgroup.procs"; done; }

# Gives the host $1 the percentage $2 of a core, in each period of $3 milliseconds. 0 stands for no limit.
set_quota() { write_quota "${groups[0]}/$1" $(($2 * ${3:-100} * 10)) $((${3:-100} * 1000)); }
