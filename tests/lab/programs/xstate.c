/*
 * Lets Debian 12's User-Mode Linux run on processors with AMX, through LD_PRELOAD.
 *
 * That kernel saves a process's extended registers in a buffer that ends before those of AMX. The host only accepts
 * the whole set back, so the first process dies. No guest uses AMX, and zeros are the initial state of its registers.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>

static long (*real_ptrace)(int request, ...);

/* The guest has one processor and small stacks. The host ignores what exceeds its set of registers. */
static char registers[32768];

__attribute__((constructor)) static void find_real_ptrace(void)
{
    real_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, pid_t process, void *address, void *data)
{
    struct iovec *given = data;
    if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE || given->iov_len > sizeof registers)
        return real_ptrace(request, process, address, data);

    memcpy(registers, given->iov_base, given->iov_len);
    struct iovec whole = { registers, sizeof registers };
    return real_ptrace(request, process, address, &whole);
}
