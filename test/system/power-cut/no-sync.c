/*
 * An LD_PRELOAD library that turns fsync, fdatasync, syncfs and sync into no-ops that report success.
 *
 * A program could bypass it by calling dlopen("libc.so.6"). So dlopen returns the global symbol table for that name
 * instead, in which these definitions take precedence.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>

int fsync(int fd) { (void)fd; return 0; }
int fdatasync(int fd) { (void)fd; return 0; }
int syncfs(int fd) { (void)fd; return 0; }
void sync(void) {}

void *dlopen(const char *name, int flags) {
  static void *(*next)(const char *, int);
  if (!next) next = (void *(*)(const char *, int))dlsym(RTLD_NEXT, "dlopen");
  return next(name && !strcmp(name, "libc.so.6") ? NULL : name, flags);
}
