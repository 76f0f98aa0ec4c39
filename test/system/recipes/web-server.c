/* Responds to each request with VERSION and the content of data.txt. If IS_BROKEN is set, it exits at once. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

int main(void) {
  if (IS_BROKEN) return 1;
  struct sockaddr_in address = {AF_INET, htons(8000), {htonl(INADDR_LOOPBACK)}};
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 16)) return 1;
  for (;;) {
    char request[4096], data[16] = "";
    int client = accept(listener, NULL, NULL), file = open("data.txt", O_RDONLY);
    if (read(client, request, sizeof request) > 0 && read(file, data, sizeof data - 1) > 0)
      dprintf(client, "HTTP/1.0 200 OK\r\n\r\n%d %s", VERSION, data);
    close(file);
    close(client);
  }
}
