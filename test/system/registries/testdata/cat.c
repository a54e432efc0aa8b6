// This program prints the files that its arguments name, each up to 256 bytes. It uses no C library, so that an image
// with it has only a few kilobytes.

#if defined(__x86_64__)
enum { READ = 0, WRITE = 1, OPENAT = 257, EXIT = 60 };

__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall begin");

static long call(long number, long a, long b, long c) {
	__asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
	return number;
}
#else
enum { READ = 63, WRITE = 64, OPENAT = 56, EXIT = 93 };

__asm__(".globl _start\n_start: mov x0, sp\nbl begin");

static long call(long number, long a, long b, long c) {
	register long x8 __asm__("x8") = number, x0 __asm__("x0") = a, x1 __asm__("x1") = b, x2 __asm__("x2") = c;
	__asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2) : "memory");
	return x0;
}
#endif

// The kernel puts the number of arguments on the stack, followed by the arguments.
void begin(long *stack) {
	char text[256];
	for (long i = 2; i <= stack[0]; i++) {
		long file = call(OPENAT, 0, stack[i], 0);
		long size = call(READ, file, (long)text, sizeof text);
		if (size < 0) {
			call(EXIT, 1, 0, 0);
		}
		call(WRITE, 1, (long)text, size);
	}
	call(EXIT, 0, 0, 0);
}
