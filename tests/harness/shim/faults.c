/* Injects system call faults into one process. It is loaded with LD_PRELOAD, is controlled by a
 * page of memory that it shares with the test (QUORATE_FAULTS), and affects only files in one
 * directory (QUORATE_FAULTS_ROOT). All numbers of the page are 64 bits wide:
 *
 *   0 fail_syncs   how many syncs fail with EIO
 *   1 stall        while it is not 0, syncs wait
 *   2 delay_us     the delay added to each sync
 *   3 fail_writes  how many writes fail with EIO
 *   4 is_full      if it is not 0, there is a limit: `space` more bytes, then ENOSPC
 *   5 space
 *   6 clock_ms     is added to CLOCK_REALTIME (signed)
 *   7.. counters   syncs, syncs failed, syncs held up, writes failed, writes without space
 *  12 bad_byte     if it is not 0, reads of that byte of a file named `db` fail with EIO
 *  13 hold         while it is 1, syncs of the files whose path contains `held_path` wait; 2: writes
 *  14 waiting      how many calls that hold has stopped
 *  15 journals     if it is not 0, writes and syncs go into the journal
 *  16 journal_end  the journal's length. Further bytes are of a record that a kill has interrupted
 *  17 held_path    a text that ends with a zero
 *
 * The journal is the file beside the page whose name ends in `.journal`. It has what each write has
 * overwritten, so that the test can undo the unsynced ones (power.rs).
 *
 * Each directory that is made, and each that is synced, is a line of the file beside the page whose
 * name ends in `.names`.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct page {
    _Atomic int64_t fail_syncs, stall, delay_us, fail_writes, is_full, space, clock_ms;
    _Atomic int64_t syncs, syncs_failed, syncs_held, writes_failed, writes_full;
    _Atomic int64_t bad_byte, hold, waiting, journals, journal_end;
    char held_path[256];
};

enum { HOLD_SYNCS = 1, HOLD_WRITES };

/* A record of the journal. Inodes are reused, so a file is also known by its time of birth. */
struct record {
    int64_t inode, born_ns;
    /* Not 0 for a sync: the file's writes before this place in the journal are durable. */
    int64_t durable_before;
    /* For a write: the file's length before it, and the place of the old bytes that follow. */
    int64_t length, offset, bytes;
};

static struct page *page;
static char root[4096];
static size_t root_length;
static int names = -1, journal = -1;
static pthread_mutex_t journal_lock = PTHREAD_MUTEX_INITIALIZER;

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_fdatasync)(int);
static int (*real_fsync)(int);
static int (*real_ftruncate)(int, off64_t);
static int (*real_mkdir)(const char *, mode_t);
static ssize_t (*real_read)(int, void *, size_t);
static ssize_t (*real_pread)(int, void *, size_t, off64_t);
static ssize_t (*real_write)(int, const void *, size_t);
static ssize_t (*real_pwrite)(int, const void *, size_t, off64_t);
static ssize_t (*real_writev)(int, const struct iovec *, int);
static ssize_t (*real_pwritev)(int, const struct iovec *, int, off64_t);

__attribute__((constructor)) static void start(void) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_ftruncate = dlsym(RTLD_NEXT, "ftruncate64");
    real_mkdir = dlsym(RTLD_NEXT, "mkdir");
    real_read = dlsym(RTLD_NEXT, "read");
    real_pread = dlsym(RTLD_NEXT, "pread64");
    real_write = dlsym(RTLD_NEXT, "write");
    real_pwrite = dlsym(RTLD_NEXT, "pwrite64");
    real_writev = dlsym(RTLD_NEXT, "writev");
    real_pwritev = dlsym(RTLD_NEXT, "pwritev64");
    const char *file = getenv("QUORATE_FAULTS"), *below = getenv("QUORATE_FAULTS_ROOT");
    if (!file || !below) return;
    root_length = strlen(below);
    if (root_length >= sizeof root) return;
    memcpy(root, below, root_length + 1);
    int fd = open(file, O_RDWR | O_CLOEXEC);
    if (fd < 0) return;
    void *memory = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    char beside[4096];
    snprintf(beside, sizeof beside, "%s.names", file);
    names = open(beside, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    snprintf(beside, sizeof beside, "%s.journal", file);
    journal = open(beside, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (memory != MAP_FAILED) page = memory;
}

/* Finds the path of a descriptor and returns its length. */
static ssize_t path_of(int fd, char path[4096]) {
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, 4095);
    path[length > 0 ? length : 0] = 0;
    return length;
}

/* Whether a descriptor is a file of the node's data. */
static int is_ours(int fd) {
    char path[4096];
    ssize_t length = path_of(fd, path);
    return length > (ssize_t)root_length && !memcmp(path, root, root_length) && path[root_length] == '/';
}

static void tell(const char *what, const char *path) {
    char line[4200];
    int length = snprintf(line, sizeof line, "%s %s\n", what, path);
    if (names >= 0 && real_write(names, line, (size_t)length) < 0) abort();
}

/* Uses up one pending fault, if any is left. */
static int take(_Atomic int64_t *left) {
    int64_t now = *left;
    while (now > 0)
        if (__atomic_compare_exchange_n((int64_t *)left, &now, now - 1, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) return 1;
    return 0;
}

/* Whether a failure on this file does no harm: a replaced checkpoint, which sled syncs when it closes
 * it, or one of the records that a node keeps only for diagnosis. */
static int is_expendable(int fd) {
    static const char *const names[] = {"/state/db (deleted)", "/events", "/last-heard"};
    char path[4096];
    if (path_of(fd, path) <= (ssize_t)root_length) return 0;
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        if (strstr(path + root_length, names[i])) return 1;
    return 0;
}

/* Like `take`, but a single fault waits for a file that matters. */
static int take_for(int fd, _Atomic int64_t *left) {
    return !(*left == 1 && is_expendable(fd)) && take(left);
}

static void wait_while_held(int fd, int64_t hold) {
    char path[4096];
    if (!page || page->hold != hold || !is_ours(fd)) return;
    if (path_of(fd, path) <= 0 || !strstr(path + root_length, page->held_path)) return;
    page->waiting++;
    while (page->hold == hold) usleep(1000);
}

/* Begins a record about a file. Returns 0 if the file is not journalled. */
static int describe(int fd, struct record *record) {
    struct statx have = {0};
    if (!page || !page->journals || statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &have)) return 0;
    if (!S_ISREG(have.stx_mode) || !is_ours(fd)) return 0;
    int64_t born_ns = have.stx_mask & STATX_BTIME ? have.stx_btime.tv_sec * 1000000000 + have.stx_btime.tv_nsec : 0;
    *record = (struct record){.inode = (int64_t)have.stx_ino, .born_ns = born_ns, .length = (int64_t)have.stx_size};
    return 1;
}

static void append(struct record *record, void *old) {
    struct iovec parts[] = {{record, sizeof *record}, {old, (size_t)record->bytes}};
    ssize_t length = (ssize_t)sizeof *record + record->bytes;
    pthread_mutex_lock(&journal_lock);
    if (real_pwritev(journal, parts, 2, page->journal_end) != length) abort();
    page->journal_end += length;
    pthread_mutex_unlock(&journal_lock);
}

static void note_durable(int fd, int64_t before) {
    struct record record;
    if (before == 0 || !describe(fd, &record)) return;
    record.durable_before = before;
    append(&record, NULL);
}

static void note_write(int fd, off64_t offset, size_t bytes) {
    struct record record;
    if (!describe(fd, &record)) return;
    /* The file is new, or was emptied when it was opened. Its earlier records are void. */
    if (record.length == 0) note_durable(fd, page->journal_end);
    record.offset = offset < 0 ? lseek64(fd, 0, SEEK_CUR) : offset;
    void *old = NULL;
    if (record.offset < record.length && bytes > 0) {
        /* The node's own descriptor may not be readable. */
        char link[64];
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        int reader = open(link, O_RDONLY | O_CLOEXEC);
        if (!(old = malloc(bytes)) || (record.bytes = real_pread(reader, old, bytes, record.offset)) < 0) abort();
        close(reader);
    }
    append(&record, old);
    free(old);
}

/* A power failure may keep any write. Keeping those before a change of length spares undoing that. */
int ftruncate64(int fd, off64_t length) {
    if (page) note_durable(fd, page->journal_end);
    return real_ftruncate(fd, length);
}

static int before_sync(int fd) {
    if (!page || !is_ours(fd)) return 0;
    wait_while_held(fd, HOLD_SYNCS);
    page->syncs++;
    if (page->stall || page->delay_us > 0) page->syncs_held++;
    if (page->delay_us > 0) usleep((useconds_t)page->delay_us);
    while (page->stall) usleep(1000);
    if (!take_for(fd, &page->fail_syncs)) return 0;
    page->syncs_failed++;
    errno = EIO;
    return -1;
}

/* A sync promises nothing about the writes that other threads make meanwhile. */
static int sync_with(int (*real)(int), int fd) {
    int64_t began = page ? page->journal_end : 0;
    if (before_sync(fd) || real(fd)) return -1;
    note_durable(fd, began);
    return 0;
}

int fdatasync(int fd) { return sync_with(real_fdatasync, fd); }
int fsync(int fd) {
    struct stat64 have;
    char path[4096];
    if (sync_with(real_fsync, fd)) return -1;
    if (!fstat64(fd, &have) && S_ISDIR(have.st_mode) && path_of(fd, path) > 0) tell("synced", path);
    return 0;
}
int mkdir(const char *path, mode_t mode) {
    char whole[PATH_MAX];
    if (real_mkdir(path, mode)) return -1;
    if (realpath(path, whole)) tell("made", whole);
    return 0;
}

static int before_read(int fd, off64_t offset, size_t bytes) {
    char path[4096];
    if (!page || !page->bad_byte || !is_ours(fd)) return 0;
    ssize_t length = path_of(fd, path);
    if (length < 3 || strcmp(path + length - 3, "/db")) return 0;
    if (offset < 0) offset = lseek64(fd, 0, SEEK_CUR);
    if (page->bad_byte < offset || page->bad_byte >= offset + (off64_t)bytes) return 0;
    errno = EIO;
    return -1;
}
ssize_t read(int fd, void *to, size_t bytes) {
    return before_read(fd, -1, bytes) ? -1 : real_read(fd, to, bytes);
}
ssize_t pread64(int fd, void *to, size_t bytes, off64_t offset) {
    return before_read(fd, offset, bytes) ? -1 : real_pread(fd, to, bytes, offset);
}

/* A write needs space only beyond the blocks that the file already has. */
static int fail_write(int fd, off64_t offset, size_t bytes) {
    if (!page || (page->fail_writes <= 0 && !page->is_full) || !is_ours(fd)) return 0;
    if (take_for(fd, &page->fail_writes)) {
        page->writes_failed++;
        errno = EIO;
        return -1;
    }
    struct stat64 have;
    if (!page->is_full || fstat64(fd, &have) || !S_ISREG(have.st_mode)) return 0;
    if (offset < 0) offset = lseek64(fd, 0, SEEK_CUR);
    int64_t need = (int64_t)offset + (int64_t)bytes - (int64_t)have.st_blocks * 512;
    if (need <= 0) return 0;
    if (page->space >= need) {
        page->space -= need;
        return 0;
    }
    page->writes_full++;
    errno = ENOSPC;
    return -1;
}

static int before_write(int fd, off64_t offset, size_t bytes) {
    wait_while_held(fd, HOLD_WRITES);
    if (fail_write(fd, offset, bytes)) return -1;
    note_write(fd, offset, bytes);
    return 0;
}

static size_t bytes_of(const struct iovec *parts, int count) {
    size_t bytes = 0;
    for (int i = 0; i < count; i++) bytes += parts[i].iov_len;
    return bytes;
}

ssize_t write(int fd, const void *from, size_t bytes) {
    return before_write(fd, -1, bytes) ? -1 : real_write(fd, from, bytes);
}
ssize_t writev(int fd, const struct iovec *parts, int count) {
    return before_write(fd, -1, bytes_of(parts, count)) ? -1 : real_writev(fd, parts, count);
}
ssize_t pwrite64(int fd, const void *from, size_t bytes, off64_t offset) {
    return before_write(fd, offset, bytes) ? -1 : real_pwrite(fd, from, bytes, offset);
}
ssize_t pwrite(int fd, const void *from, size_t bytes, off_t offset) { return pwrite64(fd, from, bytes, offset); }
ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t offset) {
    return before_write(fd, offset, bytes_of(parts, count)) ? -1 : real_pwritev(fd, parts, count, offset);
}
ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset) { return pwritev64(fd, parts, count, offset); }

/* Only the wall clock is shifted; monotonic clocks are not. */
int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = real_clock_gettime(clock, now);
    if (!page || result || (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE)) return result;
    int64_t shift = page->clock_ms;
    int64_t nanos = now->tv_nsec + shift % 1000 * 1000000;
    now->tv_sec += shift / 1000 + (nanos >= 1000000000) - (nanos < 0);
    now->tv_nsec = nanos + (nanos < 0 ? 1000000000 : nanos >= 1000000000 ? -1000000000 : 0);
    return result;
}
int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    struct timespec exact;
    (void)zone;
    if (clock_gettime(CLOCK_REALTIME, &exact)) return -1;
    now->tv_sec = exact.tv_sec;
    now->tv_usec = exact.tv_nsec / 1000;
    return 0;
}
time_t time(time_t *out) {
    struct timespec exact;
    if (clock_gettime(CLOCK_REALTIME, &exact)) return -1;
    if (out) *out = exact.tv_sec;
    return exact.tv_sec;
}
