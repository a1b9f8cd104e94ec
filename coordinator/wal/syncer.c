/* The thread of syncer.py: fdatasync for an event loop, without ever needing the interpreter. */

#include <errno.h>
#include <stdint.h>
#include <time.h>
#include <unistd.h>

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

/* Reads file descriptors (int32) from one pipe and syncs each; writes errno or 0, and the nanoseconds that it took (two
 * int64), to the other. Pipes keep so few bytes together. Returns when either is closed at its other end. */
__attribute__((visibility("default"))) void syncer_serve(int requests, int answers) {
    for (;;) {
        int32_t file;
        ssize_t result;
        do result = read(requests, &file, sizeof file);
        while (result < 0 && errno == EINTR);
        if (result != sizeof file) return;

        int64_t answer[2], began = now_ns();
        do result = fdatasync(file);
        while (result < 0 && errno == EINTR);
        answer[0] = result < 0 ? errno : 0;
        answer[1] = now_ns() - began;

        do result = write(answers, answer, sizeof answer);
        while (result < 0 && errno == EINTR);
        if (result != sizeof answer) return;
    }
}
