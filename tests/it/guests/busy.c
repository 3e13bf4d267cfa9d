// Uses files from several threads, from children of vfork, and under a hail of signals. Prints the number of the wrong answers.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum { THREADS = 4, ROUNDS = 500 };
static atomic_int wrong;

static void ignore(int signal) { (void)signal; }

static void check(int is_right, const char *what) {
    if (!is_right) perror(what), wrong++;
}

static void *work(void *number) {
    char folder[32], name[64], moved[64], text[64];
    snprintf(folder, sizeof folder, "thread-%ld", (long)number);
    snprintf(name, sizeof name, "%s/file", folder);
    snprintf(moved, sizeof moved, "moved-%ld", (long)number);
    check(!mkdir(folder, 0700), "mkdir");
    int file = creat(name, 0600);
    check(write(file, name, sizeof name) == sizeof name && !close(file), "write");
    for (int round = 0; round < ROUNDS; round++) {
        struct stat about;
        check(!rename(name, moved) && !rename(moved, name), "rename");
        check(!stat(name, &about) && about.st_size == sizeof name, "stat");
        file = open(name, O_RDONLY);
        check(read(file, text, sizeof text) == sizeof text && !strcmp(text, name) && !close(file), "read");
        if (round % 100) continue;
        int status = 0;
        pid_t child = vfork();
        if (!child) execl("/bin/sh", "sh", "-c", "test -s $0", name, NULL), _exit(127);
        while (waitpid(child, &status, 0) < 0) continue;
        check(!status, "child");
    }
    return NULL;
}

// With an argument, a signal lets each call that it interrupts begin anew.
int main(int count, char **words) {
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = ignore, .sa_flags = count > 1 ? SA_RESTART : 0}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 700}, {0, 700}}, NULL);
    pthread_t threads[THREADS];
    for (long number = 1; number < THREADS; number++) pthread_create(&threads[number], NULL, work, (void *)number);
    work(0);
    for (int number = 1; number < THREADS; number++) pthread_join(threads[number], NULL);
    printf("%s: %d wrong\n", words[0], wrong);
    return 0;
}
