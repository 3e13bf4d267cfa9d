# shellcheck shell=bash
# Hosts of the lab on which the user `ada` can log in. Each has an sshd, a link of 1 Gbit/s, a boot identifier, and its own
# /home, /tmp and /var/tmp. All see $lab/opt as /opt. The script that reads this one may replace `enter` and `environment`.
# shellcheck source=tests/cluster/lab.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/cluster/lab.sh" || exit
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:$PATH LC_ALL=C
need sshd:openssh-server ssh:openssh-client
# shellcheck disable=SC2034
ada=4242 environment=(PATH=/opt/bin:/usr/bin:/bin OMP_NUM_THREADS=1) home=$lab/head/home/ada work=/home/ada/work
mkdir -p /run/sshd "$lab"/opt/{bin,own} "$lab/times"
for key in server user; do ssh-keygen -q -t ed25519 -N '' -f "$lab/$key"; done
{ cat /etc/passwd && echo "ada:*:$ada:$ada::/home/ada:/bin/sh"; } >"$lab/passwd"
{ printf '127.0.0.1 localhost\n10.42.0.254 head\n' && for n in {1..9}; do echo "10.42.0.$n n$n"; done; } >"$lab/hosts"

# Prepares this shell for starting the processes of a host.
enter() { :; }

add_login() {
    [ "$1" = head ] || add_host "$1"
    mkdir -p "$lab/$1/home/ada/.ssh" && cd "$lab/$1" && mkdir -m 1777 tmp var
    cp ../server . && cp ../user home/ada/.ssh/id_ed25519 && cp ../user.pub home/ada/.ssh/authorized_keys
    echo "* $(cat ../server.pub)" >home/ada/.ssh/known_hosts
    chown -R $ada home/ada
    cat /proc/sys/kernel/random/uuid >boot_id
    on "$1" tc qdisc add dev eth0 root tbf rate 1gbit burst 256k latency 20ms
    # With -r, sshd does not need its own file again.
    # shellcheck disable=SC2016
    (enter "$1" && on "$1" unshare --mount sh -ec '
        mount --bind ../passwd /etc/passwd; mount --bind ../hosts /etc/hosts; mount --bind ../opt /opt
        mount --bind boot_id /proc/sys/kernel/random/boot_id; mount --bind home /home; mount --bind var /var/tmp
        cp server home; mount --bind tmp /tmp
        /usr/sbin/sshd -r -f /dev/null -h /home/server -o "PidFile /tmp/sshd" -o "Subsystem sftp internal-sftp" -o "SetEnv $0"' "${environment[*]}")
    within 10 "sshd runs" test -s tmp/sshd
    [ "$1" = head ] || allow_views "$1"
}

as_root() { nsenter --target "$(<"$lab/$1/tmp/sshd")" --mount "${@:2}"; }

# Leaves the host $1 the software of a minimal Debian, and an empty /opt/own.
strip_bare() {
    [ -d "$lab/opt/minimal" ] || cp -a "$(debian)/usr" "$lab/opt/minimal"
    as_root "$1" sh -ec 'mount -t tmpfs none /opt/own; mount --bind /opt/minimal /usr'
}

# Lets `ada` have namespaces and FUSE on the host $1.
allow_views() {
    # Only with a /proc of which nothing is covered does the kernel let a user mount another, and so have namespaces.
    as_root "$1" sh -ec 'mkdir /home/proc; mount -t proc proc /home/proc'
    # Without udev, only root can use the device. Each distribution lets all users.
    as_root "$1" sh -ec 'mkdir /home/dev; mount -t tmpfs none /home/dev; mknod -m 666 /home/dev/fuse c 10 229; mount --bind /home/dev/fuse /dev/fuse'
}

# Runs the command $2 as `ada` on the head, in the folder $1.
type_in() (
    enter head
    exec nsenter --target "$(<"$lab/head/tmp/sshd")" --mount --net --uts --setuid $ada --setgid $ada \
        env -i -C "$1" HOME=/home/ada "${environment[@]}" bash -c "$2" </dev/null
)

sent() { on head cat /proc/net/dev | awk '/to-n/ { sum += $10 } END { printf "%.0f", sum }'; }

# Runs the command $2 in the folder $3, and notes its seconds and the megabytes that the head has sent under the name $1.
metered() {
    local bytes began
    bytes=$(sent) began=$(now)
    type_in "${3:-$work}" "$2" >"$lab/out" 2>"$lab/job.log" || fail "$2"
    awk -v began="$began" -v now="$(now)" 'BEGIN { print now - began }' >>"$lab/times/$1"
    echo "$(($(sent) - bytes))e-6" >>"$lab/times/$1-sent"
}

# Prints the files that a command opens on the head, and their megabytes. Needs strace.
opened_files() {
    type_in $work "strace -f -z -e trace=openat,execve -o /tmp/trace sh -c ${1@Q} >/dev/null 2>&1
        grep -o '\"[^\"]*\"' /tmp/trace | tr -d '\"' | grep -v '^/\(proc\|sys\|dev\)' | xargs -r -d '\n' realpath -qe -- | sort -u |
        while read -r path; do if [ -f \"\$path\" ]; then echo \"\$path\"; fi; done"
}
opened() { opened_files "$1" | as_root head xargs -r -d '\n' stat -c %s | awk '{ sum += $1 } END { print sum / 1e6 }'; }

# Prints the median of the numbers in a file of $lab/times.
median() { sort -g "$lab/times/$1" | awk '{ all[NR] = $1 } END { print (all[int((NR + 1) / 2)] + all[int(NR / 2) + 1]) / 2 }'; }
metered_row() { printf '%-28s %8.3f s %9.2f MB\n' "$1" "$(median "$1")" "$(median "$1-sent")"; }
quotient() { awk -v a="$(median "$2")" -v b="$(median "$3")" -v what="$1" 'BEGIN { printf "%s: %.2f\n", what, a / b }'; }

# Gives the host $1 a round trip of 30 ms, and 100 Mbit/s.
move_far() {
    local head=${lab##*/}-head host=${lab##*/}-$1
    need cc:gcc
    [ -x "$lab/delay" ] || cc -O2 -o "$lab/delay" "$root/benches/delay.c"
    ip -n "$head" link delete "to-$1"
    on head setsid --fork "$lab/delay" 15000 "to-$1" "far-$1" </dev/null >/dev/null
    within 10 "the line is there" ip -n "$head" link set "far-$1" netns "$host" name eth0 2>/dev/null
    ip -n "$head" link set "to-$1" master eth0 up
    ip -n "$host" address add "10.42.0.${1#n}/24" dev eth0
    ip -n "$host" link set eth0 up
    tc -n "$host" qdisc add dev eth0 root tbf rate 100mbit burst 256k latency 50ms
    tc -n "$head" qdisc add dev "to-$1" root tbf rate 100mbit burst 256k latency 50ms
}

# Makes the inputs of seven programs on the head. `commands` gets a line for each, which writes the file `result`.
prepare_programs() {
    need convert:imagemagick gs:ghostscript pandoc:pandoc tesseract:tesseract-ocr ffmpeg:ffmpeg java:default-jdk-headless
    type_in $work 'convert -size 600x200 xc:white -font DejaVu-Sans -pointsize 48 -annotate +30+110 "A swarm of bees" page.png
        echo "%!PS /Times-Roman findfont 40 scalefont setfont 72 700 moveto (bee) show showpage" | sed "s/ /\n/" >a.ps
        printf "# Bees\n\nA *swarm*.\n" >a.md; printf "1\n00:00:00,000 --> 00:00:01,000\nBees\n" >a.srt
        echo "class A { public static void main(String[] a) { System.out.println(java.util.List.of(1, 2)); } }" >A.java'
    # shellcheck disable=SC2034
    declare -gA commands=(
        [ImageMagick]='convert -font DejaVu-Sans -annotate +9+9 Hello page.png -strip png:result'
        [Ghostscript]='gs -q -dBATCH -dNOPAUSE -sDEVICE=ppmraw -o result a.ps'
        [pandoc]='pandoc a.md -t docx -o result'
        [tesseract]='tesseract page.png - >result'
        [Perl]='perl -MJSON::PP -MDigest::SHA=sha1_hex -e "print encode_json([sha1_hex(1)])" >result'
        [Java]='java A.java >result'
        [ffmpeg]='ffmpeg -v error -y -f lavfi -i color=d=1 -vf subtitles=a.srt -f rawvideo result'
    )
}
