// without NAME PROGRAM [ARGUMENT]...: runs a program on a kernel that seems to lack something.

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

// The type of memory mapping that the vDSO's getrandom needs. Both came with Linux 6.11.
#define DROPPABLE_MAPPING 0x08

static int install(struct sock_filter *filter, unsigned short length) {
    struct sock_fprog program = {length, filter};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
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
    return install(filter, sizeof filter / sizeof *filter);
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
        struct sock_filter filter[] = {
            BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
            BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, calls[i].call, 0, 1),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | calls[i].error),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        };
        if (install(filter, sizeof filter / sizeof *filter)) return 1;
        if (calls[i].call == SYS_getrandom && disable_vdso_getrandom()) return 1;
        execvp(words[2], words + 2);
    }
    return 1;
}
