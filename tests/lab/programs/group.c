/*
 * A member of a process group, for tests and benchmarks. It is built with Corosync's headers, and runs with
 * Corosync's libcpg as well as with ours.
 *
 *   group follow GROUP COUNT           sends COUNT messages, verifies all that arrive and prints what it is
 *                                      told, until it is terminated; then it leaves the group
 *   group rate MEMBERS SIZE SECONDS S  with S = 1 it sends as much as it can, with 0 it only receives;
 *                                      prints its own messages a second
 *   group trip MEMBERS SIZE COUNT MS   sends COUNT messages, each MS after the last one has come back;
 *                                      prints the middle and the 99th percentile of the microseconds
 *   group ask MEMBERS SIZE COUNT MS    the same, but each message has to be answered by another member
 *   group answer MEMBERS               answers each message of another member with a short one
 *
 * All but the first take the name of the group from the environment variable GROUP.
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include <corosync/cpg.h>

struct head {
	uint32_t number;
	uint32_t size;
};

static cpg_handle_t handle;
static struct cpg_name group;
static unsigned int node;
static uint32_t own_pid;
static int fd;

static int prints;
static size_t members, most_members;
static unsigned long sent, came_back, from_others;
static volatile sig_atomic_t ends;

static void fail(const char *what, int error)
{
	printf("FAILED %s: %d\n", what, error);
	fflush(stdout);
	_exit(1);
}

static double now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

static unsigned char byte_of(uint32_t number, size_t at)
{
	return (unsigned char)(number * 31 + at);
}

static void on_message(cpg_handle_t h, const struct cpg_name *name, uint32_t from, uint32_t pid,
		       void *text, size_t size)
{
	const struct head *head = text;
	const unsigned char *bytes = text;
	size_t at;

	if (h != handle || name->length != group.length || memcmp(name->value, group.value, name->length))
		fail("message of another group", 0);
	if (size < sizeof *head || head->size != size)
		fail("size", (int)size);
	if (prints) {
		for (at = sizeof *head; at < size; at++)
			if (bytes[at] != byte_of(head->number, at))
				fail("content", (int)at);
		printf("M %u/%u %u %zu\n", from, pid, head->number, size);
	}
	if (from == node && pid == own_pid) {
		if (head->number != came_back)
			fail("order of own messages", (int)head->number);
		came_back++;
	} else {
		from_others++;
	}
}

static void print_list(char sign, const struct cpg_address *list, size_t count)
{
	for (size_t at = 0; at < count; at++)
		printf(" %c%u/%u:%u", sign, list[at].nodeid, list[at].pid, list[at].reason);
}

static void on_change(cpg_handle_t h, const struct cpg_name *name, const struct cpg_address *all,
		      size_t all_count, const struct cpg_address *left, size_t left_count,
		      const struct cpg_address *joined, size_t joined_count)
{
	(void)h;
	(void)name;
	members = all_count;
	/* Some may have finished already when others are told of them. */
	if (members > most_members)
		most_members = members;
	if (!prints)
		return;
	printf("C");
	print_list('=', all, all_count);
	print_list('-', left, left_count);
	print_list('+', joined, joined_count);
	printf("\n");
	fflush(stdout);
}

static void on_signal(int number)
{
	(void)number;
	ends = 1;
}

static void dispatch(int wait_ms)
{
	struct pollfd polled = { .fd = fd, .events = POLLIN };
	int error;

	if (poll(&polled, 1, wait_ms) <= 0)
		return;
	error = cpg_dispatch(handle, CS_DISPATCH_ALL);
	if (error != CS_OK)
		fail("dispatch", error);
}

/* Returns 0 if the daemon has no room. */
static int try_to_send(size_t size)
{
	static unsigned char *text;
	static size_t room;
	struct head head = { .number = (uint32_t)sent, .size = (uint32_t)size };
	struct iovec parts[2];
	int error;

	if (size > room) {
		text = realloc(text, size);
		room = size;
		memset(text, 0, size);
	}
	if (prints)
		for (size_t at = sizeof head; at < size; at++)
			text[at] = byte_of(head.number, at);
	parts[0].iov_base = &head;
	parts[0].iov_len = sizeof head;
	parts[1].iov_base = text + sizeof head;
	parts[1].iov_len = size - sizeof head;
	error = cpg_mcast_joined(handle, CPG_TYPE_AGREED, parts, 2);
	if (error == CS_ERR_TRY_AGAIN)
		return 0;
	if (error != CS_OK)
		fail("mcast", error);
	sent++;
	return 1;
}

static void join(const char *name)
{
	cpg_callbacks_t callbacks = { .cpg_deliver_fn = on_message, .cpg_confchg_fn = on_change };
	int error = cpg_initialize(&handle, &callbacks);

	if (error != CS_OK)
		fail("initialize", error);
	group.length = (uint32_t)strlen(name);
	memcpy(group.value, name, group.length);
	if (cpg_local_get(handle, &node) != CS_OK || cpg_fd_get(handle, &fd) != CS_OK)
		fail("local_get or fd_get", 0);
	while ((error = cpg_join(handle, &group)) == CS_ERR_TRY_AGAIN)
		usleep(1000);
	if (error != CS_OK)
		fail("join", error);
}

static void await_members(size_t wanted)
{
	double until = now() + 30;

	while (most_members < wanted) {
		dispatch(100);
		if (now() > until)
			fail("members", (int)members);
	}
}

static int follow(unsigned long count)
{
	prints = 1;
	while (!ends) {
		if (sent < count && sent - came_back < 200)
			try_to_send(sizeof(struct head) + (sent * sent * 7) % 5000 + (sent % 500 == 499 ? 300000 : 0));
		dispatch(sent < count ? 0 : 50);
		fflush(stdout);
	}
	if (cpg_leave(handle, &group) != CS_OK)
		fail("leave", 0);
	/* The last event is that it has left. */
	dispatch(5000);
	fflush(stdout);
	return cpg_finalize(handle) == CS_OK ? 0 : 1;
}

static int rate(size_t wanted, size_t size, double seconds, int sends)
{
	unsigned long ahead = (8UL << 20) / size + 8;
	double begin, end;

	if (ahead > 20000)
		ahead = 20000;
	await_members(wanted);
	begin = now();
	end = begin + seconds;
	while (now() < end || (sends && came_back < sent && now() < end + 10)) {
		while (sends && sent - came_back < ahead && now() < end && try_to_send(size))
			;
		dispatch(1);
	}
	if (sends)
		printf("rate %.1f\n", came_back / (now() - begin));
	/* The others may still be sending. */
	while (!sends && members >= wanted && !ends)
		dispatch(100);
	return 0;
}

static int by_size(const void *one, const void *two)
{
	double a = *(const double *)one, b = *(const double *)two;

	return (a > b) - (a < b);
}

static int answer(size_t wanted)
{
	await_members(wanted);
	while (members >= wanted && !ends) {
		while (sent < from_others && try_to_send(sizeof(struct head)))
			;
		dispatch(100);
	}
	return 0;
}

/* A trip ends when the counter has caught up with the messages that were sent. */
static int trip(size_t wanted, size_t size, int count, int pause_ms, const unsigned long *counter)
{
	double *times = calloc((size_t)count, sizeof *times);

	await_members(wanted);
	for (int at = 0; at < count; at++) {
		double begin;

		usleep((useconds_t)pause_ms * 1000);
		begin = now();
		while (!try_to_send(size))
			dispatch(0);
		while (*counter < sent)
			dispatch(1000);
		times[at] = (now() - begin) * 1e6;
	}
	qsort(times, (size_t)count, sizeof *times, by_size);
	printf("trip %.0f %.0f\n", times[count / 2], times[count * 99 / 100]);
	return 0;
}

int main(int count, char **words)
{
	const char *name = getenv("GROUP") ? getenv("GROUP") : "benchmark";

	own_pid = (uint32_t)getpid();
	signal(SIGTERM, on_signal);
	if (count == 4 && !strcmp(words[1], "follow")) {
		join(words[2]);
		return follow(strtoul(words[3], NULL, 10));
	}
	if (count == 3 && !strcmp(words[1], "answer")) {
		join(name);
		return answer(strtoul(words[2], NULL, 10));
	}
	if (count == 6) {
		size_t wanted = strtoul(words[2], NULL, 10), size = strtoul(words[3], NULL, 10);

		join(name);
		if (!strcmp(words[1], "rate"))
			return rate(wanted, size, atof(words[4]), atoi(words[5]));
		if (!strcmp(words[1], "trip"))
			return trip(wanted, size, atoi(words[4]), atoi(words[5]), &came_back);
		if (!strcmp(words[1], "ask"))
			return trip(wanted, size, atoi(words[4]), atoi(words[5]), &from_others);
	}
	fprintf(stderr, "see the head of the source\n");
	return 64;
}
