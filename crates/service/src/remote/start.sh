# Starts essaim as a worker on a host. `session.rs` joins these lines, and puts them between single quotes for any login shell.
# So each ends with `;`, `{` or a keyword, and none has a single quote, a backslash or an exclamation mark. $1 names the copy.
# $2 is the argument by which a command shows that it has the same protocol number. $3 says if the worker outlives the login.
probe=$2;
scope=;
logind() { busctl get-property org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager "$1" 2>/dev/null </dev/null; };
listed() { logind "$1" | xargs -n 1 | tail -n +3; };
# True if systemd ends all processes of a login with it. Its two lists of users come before its general setting (logind.conf(5)).
ends_all() {
    if listed KillExcludeUsers | grep -qxF "$(id -un)"; then
        false;
    elif listed KillOnlyUsers | grep -q .; then
        listed KillOnlyUsers | grep -qxF "$(id -un)";
    else
        logind KillUserProcesses | grep -q true;
    fi;
};
# A user who lingers can start processes outside the login.
if [ "$3" = lasting ] && ends_all; then
    if loginctl show-user -p Linger "$(id -u)" 2>/dev/null </dev/null | grep -q yes && systemd-run --user --scope --quiet true 2>/dev/null </dev/null; then
        scope="systemd-run --user --scope --quiet";
    else
        echo;
        echo essaim-mortal;
    fi;
fi;
folder="${XDG_CACHE_HOME:-$HOME/.cache}/essaim/bin";
copy="$folder/$1";
touch -c "$copy" 2>/dev/null;
fits() { "$1" remote-worker "$probe" </dev/null >/dev/null 2>&1; };
for essaim in "$copy" essaim "$HOME/.local/bin/essaim" "$HOME/.cargo/bin/essaim"; do
    if fits "$essaim"; then exec $scope "$essaim" remote-worker; fi;
done;
# Saves a copy as $part. Fails if it cannot be written or run in this folder, and exits if it would run in none.
receive() {
    echo;
    echo "essaim-missing $(uname -sm)";
    read -r bytes || exit;
    head -c "$bytes" | { gzip -d >"$part" || { cat >/dev/null; false; }; } && chmod 700 "$part" || return;
    "$part" remote-worker "$probe" </dev/null >/dev/null;
    case $? in 0) ;; 126) false ;; *) exit 1 ;; esac;
};
part=;
clean() { rm -f "$part"; };
trap clean EXIT;
trap exit HUP PIPE TERM;
# Copies of other versions go once they have not been used for a month.
find "$folder" -type f -mtime +30 -exec rm -f {} + 2>/dev/null;
# Another host with the same home may have begun to run its copy meanwhile. On NFS, it would crash if that were replaced.
publish() { ln "$part" "$copy" 2>/dev/null || fits "$copy" || mv "$part" "$copy"; };
if (umask 077 && mkdir -p "$folder") && part=$(mktemp "$folder/part.XXXXXX") && receive && publish; then
    clean;
    exec $scope "$copy" remote-worker;
fi;
# The home is read-only, full, or forbids programs. A copy among the files of all users serves this session only.
for folder in ${TMPDIR:+"$TMPDIR"} /var/tmp /tmp; do
    clean;
    if part=$(mktemp "$folder/essaim.XXXXXX") && receive; then $scope "$part" remote-worker; exit; fi;
done;
exit 1;
