// The program that the root tests scan. It reads one command per line from standard input and answers each with a line.
// Numbers are decimal; values are written to the first word of pages.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <linux/filter.h>
#include <linux/seccomp.h>

#define PAGE 4096UL
#define DIE(what) do { printf("error %s: %s\n", what, strerror(errno)); fflush(stdout); _exit(1); } while (0)

static void *map(size_t pages, int flags)
{
	void *p = mmap(NULL, pages * PAGE, PROT_READ | PROT_WRITE, flags, -1, 0);
	if (p == MAP_FAILED)
		DIE("mmap");
	return p;
}

static void set(char *p, size_t pages, uint64_t value)
{
	for (size_t i = 0; i < pages; i++)
		*(volatile uint64_t *)(p + i * PAGE) = value;
}

static void *idle(void *arg)
{
	for (;;)
		pause();
	return arg;
}

static void deep(int n)
{
	volatile char frame[8 * PAGE];
	memset((char *)frame, n, sizeof frame);
	if (n > 0)
		deep(n - 1);
	frame[0] = 0;
}

// odd creates every kind of memory.
static void odd(const char *dir)
{
	char path[256], *p, *q;
	syscall(SYS_close_range, 3, ~0U, 0); // descriptors inherited from the test runner
	p = map(64, MAP_PRIVATE | MAP_ANONYMOUS); // every other page; then no permission
	for (int i = 0; i < 64; i += 2)
		set(p + i * PAGE, 1, 100 + i);
	mprotect(p, 32 * PAGE, PROT_NONE);
	mprotect(p + 32 * PAGE, 8 * PAGE, PROT_READ);
	p = map(64, MAP_PRIVATE | MAP_ANONYMOUS); // discarded, moved, touched by reading alone
	set(p, 48, 200);
	madvise(p, 8 * PAGE, MADV_DONTNEED);
	madvise(p + 8 * PAGE, 8 * PAGE, MADV_FREE);
	q = map(64, MAP_PRIVATE | MAP_ANONYMOUS);
	if (mremap(p + 16 * PAGE, 16 * PAGE, 32 * PAGE, MREMAP_MAYMOVE | MREMAP_FIXED, q) == MAP_FAILED)
		DIE("mremap");
	for (int i = 48; i < 64; i++)
		*(volatile char *)(p + i * PAGE);
	p = map(32, MAP_PRIVATE | MAP_ANONYMOUS); // guard pages, where the kernel has them
	set(p, 32, 300);
	madvise(p + 4 * PAGE, 4 * PAGE, 102);
	p = map(4096, MAP_PRIVATE | MAP_ANONYMOUS); // transparent huge pages, with a hole
	p = (char *)(((uintptr_t)p + (2 << 20) - 1) & ~((2UL << 20) - 1));
	madvise(p, 8 << 20, MADV_HUGEPAGE);
	set(p, 2048, 400);
	madvise(p + 100 * PAGE, 50 * PAGE, MADV_DONTNEED);
	p = map(16, MAP_PRIVATE | MAP_ANONYMOUS);
	set(p, 16, 500);
	mlock(p, 16 * PAGE);
	p = map(2048, MAP_PRIVATE | MAP_ANONYMOUS); // with room to grow
	munmap(p, 2048 * PAGE);
	p = mmap(p + 2032 * PAGE, 16 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_GROWSDOWN | MAP_FIXED, -1, 0);
	for (int i = 15; i >= -3; i--)
		set(p + i * PAGE, 1, 600);
	deep(20);
	p = mmap(NULL, 4 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_HUGETLB, -1, 0);
	if (p != MAP_FAILED)
		set(p, 512, 700);
	p = map(32, MAP_SHARED | MAP_ANONYMOUS);
	set(p, 20, 800);
	snprintf(path, sizeof path, "%s/file", dir); // copied on write, and not
	int fd = open(path, O_RDWR | O_CREAT, 0600);
	if (fd < 0 || ftruncate(fd, 32 * PAGE))
		DIE(path);
	p = mmap(NULL, 32 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0);
	set(p + 8 * PAGE, 8, 900);
	for (int i = 0; i < 32; i++)
		*(volatile char *)(p + i * PAGE);
	madvise(p + 8 * PAGE, 2 * PAGE, MADV_DONTNEED);
	close(fd);
	p = mmap(NULL, 32 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd = open("/dev/zero", O_RDWR), 0);
	if (p == MAP_FAILED)
		DIE("/dev/zero");
	set(p, 8, 1000);
	close(fd);
	fd = memfd_create("m", 0);
	if (ftruncate(fd, 32 * PAGE))
		DIE("memfd");
	set(mmap(NULL, 32 * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0) + 3 * PAGE, 5, 1100);
	p = mmap(NULL, 32 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0);
	set(p + 4 * PAGE, 2, 1200);
	pthread_t thread;
	pthread_create(&thread, NULL, idle, NULL);
	sbrk(1 << 20);
	p = malloc(100000);
	memset(p, 1, 100000);
	p = map(512, MAP_PRIVATE | MAP_ANONYMOUS); // copied on write, in two generations
	set(p, 512, 1300);
	for (int i = 0; i < 3; i++) {
		if (fork())
			continue;
		set(p + 64 * i * PAGE, 64, 1400 + i);
		munmap(p + 400 * PAGE, 10 * PAGE);
		if (!fork())
			set(p + 256 * PAGE, 32, 1500 + i);
		snprintf(path, sizeof path, "%s/%d", dir, getpid());
		close(open(path, O_CREAT | O_WRONLY, 0600));
		idle(NULL);
	}
	set(p + 300 * PAGE, 32, 1600);
	snprintf(path, sizeof path, "%s/%d", dir, getpid());
	close(open(path, O_CREAT | O_WRONLY, 0600));
	idle(NULL);
}

// saturate writes random pages as fast as it can for a given time, like a hash table, and returns the count.
static uint64_t saturate(char *p, size_t pages, long ms)
{
	struct timespec from, now;
	uint64_t n = 0, x = 88172645463325252ULL;
	clock_gettime(CLOCK_MONOTONIC, &from);
	do {
		for (int i = 0; i < 256; i++, n++) {
			x ^= x << 13, x ^= x >> 7, x ^= x << 17;
			char *at = p + x % pages * PAGE;
			for (int k = 0; k < 1024; k += 8) // as 1 KiB that is overwritten
				*(volatile uint64_t *)(at + k) = x + k;
		}
		clock_gettime(CLOCK_MONOTONIC, &now);
	} while ((now.tv_sec - from.tv_sec) * 1000 + (now.tv_nsec - from.tv_nsec) / 1000000 < ms);
	return n;
}

static struct { char *to; size_t pages; int fd; volatile int over; } disk;

static void *reads(void *arg)
{
	disk.over = pread(disk.fd, disk.to, disk.pages * PAGE, 0) == (ssize_t)(disk.pages * PAGE) ? 1 : 2;
	close(disk.fd);
	return arg;
}

// churn writes scattered pages forever and occasionally discards some.
static void churn(char *p, size_t pages, uint64_t x)
{
	for (;;) {
		for (int i = 0; i < 50; i++) {
			x ^= x << 13, x ^= x >> 7, x ^= x << 17;
			*(volatile uint64_t *)(p + x % pages * PAGE) = x;
		}
		madvise(p + x / 7 % (pages - 8) * PAGE, 8 * PAGE, x % 3 ? MADV_DONTNEED : MADV_PAGEOUT);
		usleep(x % 500);
	}
}

static int handled;
static void handle(int signal) { handled = signal; }

int main(int argc, char **argv)
{
	char line[256], word[32];
	if (argc > 2)
		odd(argv[2]);
	prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0); // so that only the touched pages are present, whatever the host default
	setvbuf(stdout, NULL, _IOLBF, 0);
	printf("ready %d\n", getpid());
	while (fgets(line, sizeof line, stdin)) {
		unsigned long a = 0, b = 0, c = 0;
		sscanf(line, "%31s %lu %lu %lu", word, &a, &b, &c);
		char *p = (char *)a;
		pid_t child = 0;
		uint64_t answer = 0;
		if (!strcmp(word, "map"))
			answer = (uint64_t)map(a, MAP_PRIVATE | MAP_ANONYMOUS);
		else if (!strcmp(word, "hugetlb"))
			answer = (uint64_t)map(a, b | MAP_ANONYMOUS | MAP_HUGETLB);
		else if (!strcmp(word, "shared"))
			answer = (uint64_t)map(a, MAP_SHARED | MAP_ANONYMOUS);
		else if (!strcmp(word, "segment")) // of so many pages, with that key; its last page isn't whole
			answer = shmget(b, a * PAGE - 100, IPC_CREAT | 0600);
		else if (!strcmp(word, "attach"))
			answer = (unsigned long)shmat(a, NULL, 0);
		else if (!strcmp(word, "detach"))
			answer = shmdt(p);
		else if (!strcmp(word, "remove"))
			answer = shmctl(a, IPC_RMID, NULL);
		else if (!strcmp(word, "memfd")) {
			answer = memfd_create("m", 0);
			if (ftruncate(answer, a * PAGE - 100))
				DIE("memfd");
		} else if (!strcmp(word, "file")) { // maps so many pages of it
			char path[200] = "";
			sscanf(line, "%*s %*s %199s", path);
			int fd = open(path, O_RDWR);
			answer = (uint64_t)mmap(NULL, a * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
			close(fd);
		} else if (!strcmp(word, "write")) {
			if (pwrite(a, &c, sizeof c, b * PAGE) < 0)
				DIE("pwrite");
		} else if (!strcmp(word, "close"))
			close(a);
		else if (!strcmp(word, "set"))
			set(p, b, c);
		else if (!strcmp(word, "random")) { // what doesn't compress
			srandom(c);
			for (size_t i = 0; i < b * PAGE / 4; i++)
				((uint32_t *)p)[i] = random() * 2654435761u;
		} else if (!strcmp(word, "sum"))
			for (size_t i = 0; i < b; i++)
				answer += *(volatile uint64_t *)(p + i * PAGE);
		else if (!strcmp(word, "unmap"))
			munmap(p, b * PAGE);
		else if (!strcmp(word, "protect"))
			mprotect(p, b * PAGE, c);
		else if (!strcmp(word, "advise"))
			madvise(p, b * PAGE, c);
		else if (!strcmp(word, "huge")) // from now on it may have huge pages
			prctl(PR_SET_THP_DISABLE, 0, 0, 0, 0);
		else if (!strcmp(word, "move")) // elsewhere, as something moved may lie where it did
			answer = (uint64_t)mremap(p, b * PAGE, b * PAGE, MREMAP_MAYMOVE | MREMAP_FIXED, map(b, MAP_PRIVATE | MAP_ANONYMOUS));
		else if (!strcmp(word, "back")) // to where it was
			answer = (uint64_t)mremap(p, b * PAGE, b * PAGE, MREMAP_MAYMOVE | MREMAP_FIXED, (void *)c);
		else if (!strcmp(word, "grow"))
			answer = (uint64_t)mremap(p, b * PAGE, c * PAGE, MREMAP_MAYMOVE);
		else if (!strcmp(word, "twin")) // b shared pages a second time
			answer = (uint64_t)mremap(p, 0, b * PAGE, MREMAP_MAYMOVE);
		else if (!strcmp(word, "break"))
			answer = (uint64_t)sbrk(a * PAGE);
		else if (!strcmp(word, "read")) { // the kernel writes
			int fd = open("/proc/self/exe", O_RDONLY);
			answer = read(fd, p, b * PAGE);
			close(fd);
		} else if (!strcmp(word, "disk")) { // which writes b pages, read past the page cache; "over" says when
			char path[200] = "";
			sscanf(line, "%*s %*s %*s %199s", path);
			disk.to = p;
			disk.pages = b;
			disk.over = 0;
			disk.fd = open(path, O_RDONLY | O_DIRECT);
			pthread_t thread;
			if (disk.fd < 0 || pthread_create(&thread, NULL, reads, NULL))
				DIE("disk");
		} else if (!strcmp(word, "over")) {
			answer = disk.over;
		} else if (!strcmp(word, "fork")) {
			fflush(stdout);
			if (!(child = fork())) {
				set(p, b, c);
				idle(NULL);
			}
			answer = child;
		} else if (!strcmp(word, "brief")) { // a child that ends again
			fflush(stdout);
			if (!(child = fork())) {
				set(p, b, c);
				_exit(0);
			}
			waitpid(child, NULL, 0);
		} else if (!strcmp(word, "kill")) { // a child
			kill(a, SIGKILL);
			waitpid(a, NULL, 0);
		} else if (!strcmp(word, "churn")) {
			fflush(stdout);
			if (!(child = fork()))
				churn(p, b, c);
			answer = child;
		} else if (!strcmp(word, "vfork")) { // which the parent waits for
			if (!(child = vfork())) {
				for (;;)
					syscall(SYS_pause);
			}
			answer = child;
		} else if (!strcmp(word, "exec"))
			execl("/proc/self/exe", argv[0], NULL);
		else if (!strcmp(word, "threads"))
			while (a--) {
				pthread_t thread;
				pthread_create(&thread, NULL, idle, NULL);
			}
		else if (!strcmp(word, "saturate"))
			answer = saturate(p, b, c);
		else if (!strcmp(word, "sleep")) { // a call that is restarted, and how long it took
			struct timespec from, to, t = {a / 1000, a % 1000 * 1000000};
			printf("asleep\n");
			clock_gettime(CLOCK_MONOTONIC, &from);
			answer = nanosleep(&t, NULL) ? 1000000 + errno : 0;
			clock_gettime(CLOCK_MONOTONIC, &to);
			answer += (to.tv_sec - from.tv_sec) * 1000 + (to.tv_nsec - from.tv_nsec) / 1000000;
		} else if (!strcmp(word, "handle")) {
			signal(a, handle);
			answer = handled;
		} else if (!strcmp(word, "ignore")) {
			signal(a, SIG_IGN);
		} else if (!strcmp(word, "disposition")) {
			struct sigaction old;
			sigaction(a, NULL, &old);
			answer = old.sa_handler == SIG_IGN ? 1 : old.sa_handler == SIG_DFL ? 0 : 2;
		} else if (!strcmp(word, "seccomp")) { // userfaultfd kills
			struct sock_filter f[] = {
				BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
				BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_userfaultfd, 0, 1),
				BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
				BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
			};
			struct sock_fprog prog = {sizeof f / sizeof *f, f};
			prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
			answer = prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &prog) ? errno : 0;
		} else {
			printf("error what is %s?\n", word);
			continue;
		}
		printf("ok %lu\n", answer);
	}
	return 0;
}
