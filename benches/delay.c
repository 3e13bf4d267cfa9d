// Delay line between two tap devices, for kernels without netem. It creates both, and ends when one is deleted.
//
//     delay MICROSECONDS DEVICE DEVICE
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { FRAMES = 8192, FRAME_BYTES = 1600 };

// Frames of both directions, in the order of their arrival.
static struct { long long due; int to, len; char bytes[FRAME_BYTES]; } line[FRAMES];

static long long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

static int tap(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TAP | IFF_NO_PI};
    strncpy(request.ifr_name, name, IFNAMSIZ - 1);
    int file = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (file < 0 || ioctl(file, TUNSETIFF, &request) < 0) err(1, "%s", name);
    return file;
}

int main(int count, char **words) {
    if (count != 4) errx(2, "usage: delay MICROSECONDS DEVICE DEVICE");
    long long delay = atoll(words[1]) * 1000;
    struct pollfd ends[] = {{tap(words[2]), POLLIN, 0}, {tap(words[3]), POLLIN, 0}};
    for (unsigned first = 0, next = 0;;) {
        for (; first != next && line[first % FRAMES].due <= now(); first++) {
            // A device that is down loses the frame.
            if (write(line[first % FRAMES].to, line[first % FRAMES].bytes, line[first % FRAMES].len) < 0) continue;
        }
        long long left = line[first % FRAMES].due - now();
        struct timespec wait = {0, left > 0 ? left : 0};
        ppoll(ends, 2, first == next ? NULL : &wait, NULL);
        for (int end = 0; end < 2; end++) {
            while (next - first < FRAMES) {
                int len = read(ends[end].fd, line[next % FRAMES].bytes, FRAME_BYTES);
                if (len < 0 && errno != EAGAIN) return 0;
                if (len < 0) break;
                line[next % FRAMES].due = now() + delay;
                line[next % FRAMES].to = ends[1 - end].fd;
                line[next++ % FRAMES].len = len;
            }
        }
    }
}
