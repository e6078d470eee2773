/* Logs the writes and syncs of a process in the files of one directory, in order.

   Preload this library.  DISK_LOG is the path of the log, DISK_LOG_OF the directory.  An entry is
       operation (w: write, t: truncate, s: sync, u: unlink), length of the name, offset,
       length of the data, name, data
   with the numbers as 64 bits in the byte order of this machine; the directory itself has no name.
   An operation is logged after it has succeeded.
*/
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int log_file = -1;

static void note(char operation, const char *path, uint64_t offset, const void *data, size_t size)
{
    const char *directory = getenv("DISK_LOG_OF"), *log = getenv("DISK_LOG");
    size_t length = directory ? strlen(directory) : 0;
    if (!log || !length || strncmp(path, directory, length) || (path[length] && path[length] != '/'))
        return;
    const char *name = path + length + !!path[length];
    uint64_t head[4] = {(uint64_t)operation, strlen(name), offset, data ? size : 0};
    struct iovec parts[3] = {
        {head, sizeof head}, {(void *)name, strlen(name)}, {(void *)data, data ? size : 0}};
    pthread_mutex_lock(&lock);
    if (log_file < 0)
        log_file = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (syscall(SYS_writev, log_file, parts, 3) < 0)
        abort();
    pthread_mutex_unlock(&lock);
}

static void note_file(char operation, int file, uint64_t offset, const void *data, size_t size)
{
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length > 0) {
        path[length] = 0;
        note(operation, path, offset, data, size);
    }
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

#define PWRITE(name, offset_type)                                                                  \
    ssize_t name(int file, const void *data, size_t size, offset_type offset)                      \
    {                                                                                              \
        ssize_t done = REAL(name)(file, data, size, offset);                                       \
        if (done > 0)                                                                              \
            note_file('w', file, offset, data, done);                                              \
        return done;                                                                               \
    }
PWRITE(pwrite, off_t)
PWRITE(pwrite64, off64_t)

ssize_t write(int file, const void *data, size_t size)
{
    ssize_t done = REAL(write)(file, data, size);
    if (done > 0)
        note_file('w', file, lseek(file, 0, SEEK_CUR) - done, data, done);
    return done;
}

#define TRUNCATE(name, offset_type)                                                                \
    int name(int file, offset_type size)                                                           \
    {                                                                                              \
        int failed = REAL(name)(file, size);                                                       \
        if (!failed)                                                                               \
            note_file('t', file, size, 0, 0);                                                      \
        return failed;                                                                             \
    }
TRUNCATE(ftruncate, off_t)
TRUNCATE(ftruncate64, off64_t)

#define SYNC(name)                                                                                 \
    int name(int file)                                                                             \
    {                                                                                              \
        int failed = REAL(name)(file);                                                             \
        if (!failed)                                                                               \
            note_file('s', file, 0, 0, 0);                                                         \
        return failed;                                                                             \
    }
SYNC(fsync)
SYNC(fdatasync)

int unlink(const char *path)
{
    int failed = REAL(unlink)(path);
    if (!failed)
        note('u', path, 0, 0, 0);
    return failed;
}
