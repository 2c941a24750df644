/* A preloaded library that records the address of each atomic operation in the file that TRACE_FILE names.
 *
 * The program must have a breakpoint in place of each `lock` prefix. The instruction then runs without that prefix,
 * which is still atomic if all threads share one core. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#ifdef __x86_64__
enum { CAPACITY = 1 << 16 };

static struct trace {
    _Atomic uint64_t count;
    uint64_t addresses[CAPACITY];
} *trace;

/* The registers in the order of their numbers in an instruction. */
static const int REGISTERS[] = {REG_RAX, REG_RCX, REG_RDX, REG_RBX, REG_RSP, REG_RBP, REG_RSI, REG_RDI,
                                REG_R8,  REG_R9,  REG_R10, REG_R11, REG_R12, REG_R13, REG_R14, REG_R15};

/* The memory operand of the next instruction. That of a static variable is too low by the size of any immediate. */
static uint64_t operand(const greg_t *registers) {
    const uint8_t *code = (const uint8_t *)registers[REG_RIP];
    if (*code == 0x66) code++;
    int rex = (*code & 0xf0) == 0x40 ? *code++ : 0;
    code += *code == 0x0f ? 2 : 1;
    int mode = *code >> 6;
    int base = *code++ & 7;
    int has_index = base == 4;
    uint64_t address = 0;
    if (has_index) {
        int index = (*code >> 3 & 7) | (rex & 2) << 2;
        if (index != 4) address = (uint64_t)registers[REGISTERS[index]] << (*code >> 6);
        base = *code++ & 7;
    }
    int32_t displacement;
    memcpy(&displacement, code, sizeof displacement);
    if (mode == 0 && base == 5) return displacement + (has_index ? address : (uint64_t)(code + 4));
    address += registers[REGISTERS[base | (rex & 1) << 3]];
    return address + (mode == 0 ? 0 : mode == 1 ? (int8_t)*code : displacement);
}

static void record(int signal, siginfo_t *info, void *context) {
    (void)signal;
    (void)info;
    /* The main thread is the broker's watchdog, whose work depends only on the time. */
    if (gettid() == getpid()) return;
    trace->addresses[trace->count++ % CAPACITY] = operand(((ucontext_t *)context)->uc_mcontext.gregs);
}

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("TRACE_FILE"), O_RDWR);
    trace = mmap(NULL, sizeof *trace, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    struct sigaction action = {.sa_sigaction = record, .sa_flags = SA_SIGINFO};
    if (trace == MAP_FAILED || sigaction(SIGTRAP, &action, NULL) != 0) abort();
}
#endif
