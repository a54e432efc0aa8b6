// fetch HOST prints the answer to GET http://HOST/.
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

int main(int argc, char **argv) {
	// With AI_ADDRCONFIG, a resolver may find no address on a machine that has only a loopback interface.
	struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG};
	int failed = getaddrinfo(argv[1], "80", &hints, &found);
	if (failed) {
		puts(gai_strerror(failed));
		return 1;
	}
	int server = socket(found->ai_family, SOCK_STREAM, 0);
	if (connect(server, found->ai_addr, found->ai_addrlen)) {
		perror("connect");
		return 1;
	}
	dprintf(server, "GET / HTTP/1.0\r\nHost: %s\r\n\r\n", argv[1]);
	char block[4096];
	for (ssize_t n; (n = read(server, block, sizeof block)) > 0;) {
		fwrite(block, 1, n, stdout);
	}
	return 0;
}
