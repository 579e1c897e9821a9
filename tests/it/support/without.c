// without NAME PROGRAM [ARGUMENT]...: runs a program on a kernel that seems to lack something.
// A system call that is missing altogether writes its NAME to the file `refused` when it is first used.

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stddef.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// The type of memory mapping that the vDSO's getrandom needs. Both came with Linux 6.11.
#define DROPPABLE_MAPPING 0x08

static int install(struct sock_filter *filter, unsigned short length, int flags) {
    struct sock_fprog program = {length, filter};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
}

// Leaves a daemon that records the first call and exits. With nobody listening, the kernel fails that call
// and all later calls with ENOSYS.
static void record_first_call(int listener, const char *name) {
    if (fork() == 0) {
        setsid();
        struct pollfd call = {listener, POLLIN, 0};
        // The filter applies here too, so avoid stdio, whose first malloc calls getrandom.
        if (fork() == 0 && poll(&call, 1, -1) > 0) write(creat("refused", 0644), name, strlen(name));
        _exit(0);
    }
    wait(NULL);
    close(listener);
}

// Since version 2.41, glibc prefers the getrandom in the vDSO, which a filter can't intercept and which an
// old kernel doesn't have. If glibc can't map the memory for that function, it makes the system call.
static int disable_vdso_getrandom(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_mmap, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[3])), // the flags
        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, DROPPABLE_MAPPING, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EINVAL),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    return install(filter, sizeof filter / sizeof *filter, 0);
}

int main(int count, char **words) {
    static const struct {
        const char *name;
        int call, error;
    } calls[] = {
        {"getrandom", SYS_getrandom, ENOSYS}, // before Linux 3.17
        {"timerfd", SYS_timerfd_create, EINVAL}, // with CLOCK_BOOTTIME before Linux 3.15
        {"pidfd", SYS_pidfd_open, ENOSYS}, // before Linux 5.3
        {"setpgid", SYS_setpgid, EPERM},
    };
    for (unsigned i = 0; count > 2 && i < sizeof calls / sizeof *calls; i++) {
        if (strcmp(words[1], calls[i].name)) continue;
        int is_missing = calls[i].error == ENOSYS;
        struct sock_filter filter[] = {
            BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
            BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, calls[i].call, 0, 1),
            BPF_STMT(BPF_RET | BPF_K, is_missing ? SECCOMP_RET_USER_NOTIF : SECCOMP_RET_ERRNO | calls[i].error),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        };
        int flags = is_missing ? SECCOMP_FILTER_FLAG_NEW_LISTENER : 0;
        int listener = install(filter, sizeof filter / sizeof *filter, flags);
        if (listener < 0) return 1;
        if (is_missing) record_first_call(listener, calls[i].name);
        if (calls[i].call == SYS_getrandom && disable_vdso_getrandom()) return 1;
        execvp(words[2], words + 2);
    }
    return 1;
}
