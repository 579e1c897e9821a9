// allow NUMBER,NUMBER,... PROGRAM [ARGUMENT]...: runs a program in a sandbox that kills a process for any
// other system call, as systemd's SystemCallFilter= does. Exits with 125 if that isn't possible.

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

static struct sock_filter filter[BPF_MAXINSNS];
static struct sock_fprog program = {0, filter};

static void add(struct sock_filter instruction) {
    if (program.len == BPF_MAXINSNS) exit(125);
    filter[program.len++] = instruction;
}

int main(int argc, char **argv) {
    if (argc < 3 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) return 125;

    add((struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)));
    for (char *number = strtok(argv[1], ","); number; number = strtok(NULL, ",")) {
        add((struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, atoi(number), 0, 1));
        add((struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW));
    }
    add((struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS));

    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program)) return 125;
    execvp(argv[2], argv + 2);
    return 125;
}
