// Runs a command as on another system, as far as filters of system calls can imitate that.
//
//     system NAME COMMAND...
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FIRST_OF_LINUX_5 = 424, CLONE3 = 435, PIDFD_GETFD = 438, LANDLOCK_CREATE = 444, WAIT_KILLABLE = 1 << 5 };

// Gives an action to each call whose number passes a test, and whose argument has one of some bits, if there are any.
static int filter(int test, unsigned call, int argument, unsigned bits, unsigned action) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | test, call, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args) + 8 * argument),
        BPF_JUMP(BPF_JMP | BPF_JSET, bits, 0, bits ? 1 : 0),
        BPF_STMT(BPF_RET, action),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    int flags = action == SECCOMP_RET_USER_NOTIF ? SECCOMP_FILTER_FLAG_NEW_LISTENER : 0;
    int result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (result < 0) perror("seccomp"), exit(2);
    return result;
}

static void refuse_if(unsigned call, int argument, unsigned bits, int error) {
    filter(BPF_JEQ, call, argument, bits, SECCOMP_RET_ERRNO | error);
}

static void refuse(unsigned call, int error) { refuse_if(call, 0, 0, error); }

// Before Linux 6.4, a process finds its auxiliary vector only in /proc. No older option of the call has this bit.
static void refuse_auxiliary_vector(void) { refuse_if(SYS_prctl, 0, 1 << 30, EINVAL); }

static void refuse_namespaces(void) {
    refuse(SYS_unshare, EPERM);
    refuse(SYS_setns, EPERM);
    refuse(SYS_mount, EPERM);
    refuse_if(SYS_clone, 0, CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET, EPERM);
    refuse(CLONE3, ENOSYS);
}

// Holds the only listener, in a child. That refuses each set of Landlock's rules that has a scope.
static void listen_to(unsigned call) {
    int listener = filter(BPF_JEQ, call, 0, 0, SECCOMP_RET_USER_NOTIF);
    pid_t command = getpid();
    if (fork()) return (void)close(listener);
    for (int stream = 0; stream < 3; stream++) close(stream);
    // The command becomes another user, whose end sends no signal to root.
    while (getppid() == command) {
        struct seccomp_notif asked = {0};
        if (poll(&(struct pollfd){listener, POLLIN, 0}, 1, 200) <= 0 || ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &asked)) continue;
        char path[64];
        uint64_t scope = 0;
        snprintf(path, sizeof path, "/proc/%d/mem", asked.pid);
        int memory = open(path, O_RDONLY);
        int has_scope = asked.data.args[1] >= 24 && pread(memory, &scope, 8, asked.data.args[0] + 16) == 8 && scope;
        close(memory);
        struct seccomp_notif_resp answer = {asked.id, 0, has_scope ? -EINVAL : 0, has_scope ? 0 : SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &answer);
    }
    exit(0);
}

int main(int count, char **words) {
    if (count < 3) return 2;
    const char *name = words[1];
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    if (!strcmp(name, "no-namespaces")) {
        refuse_namespaces();
    } else if (!strcmp(name, "docker")) {
        refuse_namespaces();
        refuse(PIDFD_GETFD, EPERM);
        refuse(SYS_kcmp, EPERM);
        refuse(SYS_keyctl, EPERM);
        refuse(SYS_bpf, EPERM);
        refuse(SYS_perf_event_open, EPERM);
    } else if (!strcmp(name, "no-landlock")) {
        refuse(LANDLOCK_CREATE, ENOSYS);
    } else if (!strcmp(name, "no-tracing")) {
        refuse(SYS_ptrace, EPERM);
    } else if (!strcmp(name, "rhel-8")) {
        refuse_auxiliary_vector();
        filter(BPF_JGE, FIRST_OF_LINUX_5, 0, 0, SECCOMP_RET_ERRNO | ENOSYS);
        refuse_if(SYS_seccomp, 1, SECCOMP_FILTER_FLAG_NEW_LISTENER, EINVAL);
    } else if (!strcmp(name, "rhel-9")) {
        refuse_auxiliary_vector();
        listen_to(LANDLOCK_CREATE);
    } else if (!strcmp(name, "ubuntu-22.04")) {
        refuse_auxiliary_vector();
        refuse_if(SYS_seccomp, 1, WAIT_KILLABLE, EINVAL);
        setenv("ESSAIM_FIRST_LANDLOCK", "1", 1);
    } else if (!strcmp(name, "wsl2")) {
        listen_to(SYS_vhangup);
    } else {
        return 2;
    }
    execvp(words[2], words + 2);
    perror(words[2]);
    return 127;
}
