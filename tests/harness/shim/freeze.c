/* usage: freeze THREAD waiting|working
 *
 * Stops one thread of another process with ptrace(2), prints a line, and holds the thread until
 * this program is killed. It stops the thread inside a system call, or else outside of one.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

static int is_working(pid_t thread) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/syscall", thread);
    FILE *file = fopen(path, "r");
    if (!file) exit(1);
    int first = fgetc(file);
    fclose(file);
    return first == '-';
}

int main(int count, char **words) {
    if (count != 3) return 2;
    pid_t thread = atoi(words[1]);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    alarm(60);
    for (;;) {
        if (ptrace(PTRACE_SEIZE, thread, 0, 0) || ptrace(PTRACE_INTERRUPT, thread, 0, 0)) {
            perror("ptrace");
            return 1;
        }
        waitpid(thread, NULL, __WALL);
        if (is_working(thread) == !strcmp(words[2], "working")) break;
        ptrace(PTRACE_DETACH, thread, 0, 0);
        usleep(500);
    }
    alarm(0);
    puts("frozen");
    fflush(stdout);
    /* A process that exits is gone only once its traced thread has been waited for. */
    while (waitpid(thread, NULL, __WALL) > 0) {}
    return 0;
}
