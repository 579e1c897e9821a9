// refuse CALL,CALL,... PROGRAM [ARGUMENT]...: runs a program in a sandbox in which those system calls fail
// with EPERM. Exits with 125 if it doesn't know a call, or if a call gets through.

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define CALL(name) {#name, SYS_##name}

static const struct {
    const char *name;
    int number;
} calls[] = {
    CALL(accept),     CALL(accept4),    CALL(bind),     CALL(connect), CALL(getpeername), CALL(getsockname),
    CALL(getsockopt), CALL(kill),       CALL(listen),   CALL(recvfrom), CALL(recvmmsg),   CALL(recvmsg),
    CALL(sendmmsg),   CALL(sendmsg),    CALL(sendto),   CALL(setpgid), CALL(setsockopt),  CALL(shutdown),
    CALL(socket),     CALL(socketpair),
};

static int refuse(int number) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, number, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program)) return 0;

    // No descriptor, address family or process has this number, so the kernel would give another error.
    return syscall(number, 1 << 30, 0, 0, 0, 0, 0) == -1 && errno == EPERM;
}

static int refuse_by_name(const char *name) {
    for (unsigned i = 0; i < sizeof calls / sizeof *calls; i++) {
        if (!strcmp(name, calls[i].name)) return refuse(calls[i].number);
    }
    return 0;
}

int main(int argc, char **argv) {
    if (argc < 3 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) return 125;

    for (char *name = strtok(argv[1], ","); name; name = strtok(NULL, ",")) {
        if (!refuse_by_name(name)) return 125;
    }
    execvp(argv[2], argv + 2);
    return 125;
}
