// The pod of the checkpoint fixture: it puts one known text into a file and one into its memory, then waits.
#include <stdio.h>
#include <unistd.h>

static char memory[64];

int main(void) {
	FILE *file = fopen("/note", "w");
	if (!file || fputs("written before the checkpoint\n", file) < 0 || fclose(file))
		return 1;
	// The text is put together here, so that only the memory holds it and not the program.
	snprintf(memory, sizeof memory, "the answer is %d", 6 * 7);
	puts("ready");
	fflush(stdout);
	pause();
	return memory[0];
}
