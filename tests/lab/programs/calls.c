/*
 * Calls the functions of the five libraries with the types of Corosync's headers, and checks what they give. It
 * has to run as root, on node 1 of a lab with three members. It prints what is wrong, if anything.
 */
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <arpa/inet.h>
#include <corosync/cfg.h>
#include <corosync/cmap.h>
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>

#define CHECK(holds) \
	do { \
		if (!(holds)) { \
			fprintf(stderr, "line %d: %s\n", __LINE__, #holds); \
			_exit(1); \
		} \
	} while (0)
#define OK(call) CHECK((call) == CS_OK)
/* Waits at a library's descriptor, and has it call back, until something holds. */
#define AWAIT(library, handle, holds) \
	while (!(holds)) { \
		struct pollfd polled = { .events = POLLIN }; \
		OK(library##_fd_get(handle, &polled.fd)); \
		CHECK(poll(&polled, 1, 30000) == 1); \
		OK(library##_dispatch(handle, CS_DISPATCH_ALL)); \
	}
#define KEEPS_CONTEXT(library, handle, type) \
	do { \
		type context; \
		OK(library##_context_set(handle, &told)); \
		OK(library##_context_get(handle, &context)); \
		CHECK(context == &told); \
	} while (0)

/* What the callbacks have been told. */
static struct {
	int messages, members, questions, quorate, changes;
	uint32_t expected;
	/* Each library has to name the same ring: the lock manager waits for that. */
	uint64_t of_groups, of_quorum, of_votes;
} told;

static void on_message(cpg_handle_t h, const struct cpg_name *name, uint32_t node, uint32_t pid,
		       void *text, size_t size)
{
	(void)h, (void)name;
	CHECK(node == 1 && pid == (uint32_t)getpid() && size == 4 && !memcmp(text, "text", 4));
	told.messages++;
}

static void on_group(cpg_handle_t h, const struct cpg_name *name, const struct cpg_address *all,
		     size_t count, const struct cpg_address *left, size_t left_count,
		     const struct cpg_address *joined, size_t joined_count)
{
	(void)h, (void)name, (void)all, (void)left, (void)left_count;
	CHECK(joined_count == 0 || joined->reason == CPG_REASON_JOIN);
	told.members = (int)count;
}

static void on_ring(cpg_handle_t h, struct cpg_ring_id ring, uint32_t count, const uint32_t *members)
{
	(void)h;
	CHECK(count == 3 && members[2] == 3);
	told.of_groups = ring.seq;
}

static void groups(void)
{
	cpg_model_v1_data_t model = { CPG_MODEL_V1, on_message, on_group, on_ring,
				      CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF };
	struct cpg_name name = { 5, "calls" };
	struct iovec part = { "text", 4 };
	struct cpg_address members[CPG_MEMBERS_MAX];
	struct cpg_iteration_description_t found;
	cpg_flow_control_state_t flow;
	cpg_iteration_handle_t iteration;
	cpg_handle_t h;
	uint32_t size;
	void *buffer;
	int count;

	OK(cpg_model_initialize(&h, CPG_MODEL_V1, (cpg_model_data_t *)&model, NULL));
	KEEPS_CONTEXT(cpg, h, void *);
	OK(cpg_max_atomic_msgsize_get(h, &size));
	OK(cpg_flow_control_state_get(h, &flow));
	CHECK(size > 1000000 && flow == CPG_FLOW_CONTROL_DISABLED);
	OK(cpg_join(h, &name));
	AWAIT(cpg, h, told.members == 1 && told.of_groups);

	OK(cpg_membership_get(h, &name, members, &count));
	CHECK(count == 1 && members[0].nodeid == 1 && members[0].pid == (uint32_t)getpid());
	OK(cpg_iteration_initialize(h, CPG_ITERATION_ONE_GROUP, &name, &iteration));
	OK(cpg_iteration_next(iteration, &found));
	CHECK(found.group.length == 5 && found.nodeid == 1 && found.pid == members[0].pid);
	CHECK(cpg_iteration_next(iteration, &found) == CS_ERR_NO_SECTIONS);
	OK(cpg_iteration_finalize(iteration));

	OK(cpg_mcast_joined(h, CPG_TYPE_SAFE, &part, 1));
	OK(cpg_zcb_alloc(h, 4, &buffer));
	OK(cpg_zcb_mcast_joined(h, CPG_TYPE_AGREED, memcpy(buffer, "text", 4), 4));
	OK(cpg_zcb_free(h, buffer));
	AWAIT(cpg, h, told.messages == 2);
	OK(cpg_leave(h, &name));
	AWAIT(cpg, h, told.members == 0);
	OK(cpg_finalize(h));
}

/* The lock manager closes the descriptor as well. Its number may then be that of something else. */
static void on_last_change(cpg_handle_t h, const struct cpg_name *name, const struct cpg_address *all,
			   size_t count, const struct cpg_address *left, size_t left_count,
			   const struct cpg_address *joined, size_t joined_count)
{
	int fd;

	(void)name, (void)all, (void)count, (void)left, (void)left_count, (void)joined, (void)joined_count;
	OK(cpg_fd_get(h, &fd));
	OK(cpg_finalize(h));
	close(fd);
	CHECK(dup2(STDERR_FILENO, fd) == fd);
}

static void end_in_callback(void)
{
	cpg_callbacks_t callbacks = { .cpg_confchg_fn = on_last_change };
	struct cpg_name name = { 4, "last" };
	cpg_handle_t h;
	int fd;

	OK(cpg_initialize(&h, &callbacks));
	OK(cpg_fd_get(h, &fd));
	OK(cpg_join(h, &name));
	CHECK(cpg_dispatch(h, CS_DISPATCH_ONE) == CS_ERR_BAD_HANDLE);
	CHECK(fcntl(fd, F_GETFD) != -1);
}

static void on_quorum(quorum_handle_t h, uint32_t quorate, struct quorum_ring_id ring, uint32_t count,
		      const uint32_t *members)
{
	(void)h;
	CHECK(ring.seq == told.of_quorum && count == 3 && members[2] == 3);
	told.quorate = (int)quorate;
}

static void on_nodes(quorum_handle_t h, struct quorum_ring_id ring, uint32_t count,
		     const uint32_t *members, uint32_t joined_count, const uint32_t *joined,
		     uint32_t left_count, const uint32_t *left)
{
	(void)h, (void)joined_count, (void)joined, (void)left;
	CHECK(count == 3 && members[2] == 3 && left_count == 0);
	told.of_quorum = ring.seq;
}

static void quorum(void)
{
	quorum_model_v1_data_t model = { QUORUM_MODEL_V1, on_quorum, on_nodes };
	quorum_handle_t h;
	uint32_t type;
	int quorate;

	OK(quorum_model_initialize(&h, QUORUM_MODEL_V1, (quorum_model_data_t *)&model, &type, NULL));
	KEEPS_CONTEXT(quorum, h, const void *);
	OK(quorum_getquorate(h, &quorate));
	CHECK(type == QUORUM_SET && quorate);
	OK(quorum_trackstart(h, CS_TRACK_CHANGES));
	AWAIT(quorum, h, told.quorate);
	CHECK(told.of_quorum == told.of_groups);
	OK(quorum_trackstop(h));
	OK(quorum_finalize(h));
}

static void on_votes(votequorum_handle_t h, uint64_t context, uint32_t quorate, uint32_t count,
		     votequorum_node_t nodes[])
{
	(void)h;
	CHECK(context == 7 && count == 3);
	CHECK(nodes[2].nodeid == 3 && nodes[2].state == VOTEQUORUM_NODESTATE_MEMBER);
	told.quorate = (int)quorate;
}

static void on_expected(votequorum_handle_t h, uint64_t context, uint32_t votes)
{
	(void)h, (void)context;
	told.expected = votes;
}

static void on_voters(votequorum_handle_t h, uint64_t context, votequorum_ring_id_t ring,
		      uint32_t count, uint32_t members[])
{
	(void)h, (void)context;
	CHECK(count == 3 && members[2] == 3);
	told.of_votes = ring.seq;
}

/* The headers of Corosync 3.1.10 and earlier lack these. */
#ifndef VOTEQUORUM_QDEVICE_EXTRA_NODEINFO_MAXSIZE
typedef struct {
	int model;
	votequorum_quorum_notification_fn_t quorum;
	votequorum_expectedvotes_notification_fn_t expected;
	votequorum_nodelist_notification_fn_t nodes;
	void (*extra_info)(void);
} votequorum_model_v1_data_t;
cs_error_t votequorum_model_initialize(votequorum_handle_t *, const votequorum_model_v1_data_t *);
cs_error_t votequorum_get_qdevice_extra_info(votequorum_handle_t, unsigned, uint32_t *, void *);
cs_error_t votequorum_set_qdevice_extra_info(votequorum_handle_t, uint32_t, const void *);
#endif

static void votes_with_model(void)
{
	votequorum_model_v1_data_t model = { 1, on_votes, on_expected, on_voters, NULL };
	votequorum_handle_t h;
	char extra[4096];
	uint32_t size;

	OK(votequorum_model_initialize(&h, &model));
	told.quorate = 0;
	told.of_votes = 0;
	OK(votequorum_trackstart(h, 7, CS_TRACK_CHANGES));
	AWAIT(votequorum, h, told.quorate);
	CHECK(told.of_votes == told.of_groups);
	CHECK(votequorum_set_qdevice_extra_info(h, 1, "x") == CS_ERR_NOT_SUPPORTED);
	CHECK(votequorum_get_qdevice_extra_info(h, 1, &size, extra) == CS_ERR_NOT_SUPPORTED);
	OK(votequorum_finalize(h));
}

static void votes(void)
{
	votequorum_callbacks_t callbacks = { on_votes, on_expected, on_voters };
	struct votequorum_info info;
	votequorum_handle_t h;

	OK(votequorum_initialize(&h, &callbacks));
	KEEPS_CONTEXT(votequorum, h, void *);
	told.quorate = 0;
	OK(votequorum_trackstart(h, 7, CS_TRACK_CHANGES));
	AWAIT(votequorum, h, told.quorate);
	CHECK(told.of_votes == told.of_groups);
	OK(votequorum_getinfo(h, 2, &info));
	CHECK(info.node_id == 2 && info.node_state == VOTEQUORUM_NODESTATE_MEMBER && info.node_votes == 1);
	CHECK(info.total_votes == 3 && info.quorum == 2 && info.flags & VOTEQUORUM_INFO_QUORATE);

	CHECK(votequorum_setexpected(h, 2) == CS_ERR_INVALID_PARAM);
	OK(votequorum_setexpected(h, 4));
	AWAIT(votequorum, h, told.expected == 4);
	OK(votequorum_setexpected(h, 3));
	AWAIT(votequorum, h, told.expected == 3);
	CHECK(votequorum_setvotes(h, 1, 2) == CS_ERR_NOT_SUPPORTED);

	CHECK(votequorum_qdevice_register(h, "disk") == CS_ERR_NOT_SUPPORTED);
	CHECK(votequorum_qdevice_update(h, "disk", "other") == CS_ERR_NOT_EXIST);
	CHECK(votequorum_qdevice_unregister(h, "disk") == CS_ERR_NOT_EXIST);
	OK(votequorum_trackstop(h));
	OK(votequorum_finalize(h));
}

static void on_key(cmap_handle_t h, cmap_track_handle_t track, int32_t event, const char *key,
		   struct cmap_notify_value now, struct cmap_notify_value before, void *data)
{
	(void)h, (void)track;
	CHECK(!strcmp(key, "calls.text") && data == &told);
	if (event == CMAP_TRACK_ADD)
		CHECK(now.type == CMAP_VALUETYPE_STRING && now.len == 4 && !strcmp(now.data, "one"));
	else
		CHECK(!strcmp(before.data, "one") && now.len == 0 && !strcmp(now.data, ""));
	told.changes |= event;
}

#define KEEPS_NUMBER(name, type, value) \
	do { \
		type number; \
		OK(cmap_set_##name(h, "calls.number", value)); \
		OK(cmap_get_##name(h, "calls.number", &number)); \
		CHECK(number == value); \
	} while (0)

static void keys(void)
{
	char key[CMAP_KEYNAME_MAXLEN + 1], bytes[8], *text;
	size_t length = sizeof bytes;
	cmap_iter_handle_t iteration;
	cmap_track_handle_t track;
	cmap_value_types_t type;
	cmap_handle_t h;
	uint32_t value;

	OK(cmap_initialize(&h));
	KEEPS_CONTEXT(cmap, h, const void *);
	OK(cmap_get_uint32(h, "runtime.config.totem.token", &value));
	OK(cmap_get_string(h, "runtime.members.2.status", &text));
	CHECK(value > 0 && !strcmp(text, "joined"));
	free(text);

	KEEPS_NUMBER(int8, int8_t, -8);
	KEEPS_NUMBER(uint8, uint8_t, 200);
	KEEPS_NUMBER(int16, int16_t, -300);
	KEEPS_NUMBER(uint16, uint16_t, 60000);
	KEEPS_NUMBER(int32, int32_t, -70000);
	KEEPS_NUMBER(int64, int64_t, INT64_MIN);
	KEEPS_NUMBER(uint64, uint64_t, UINT64_MAX);
	KEEPS_NUMBER(float, float, 0.5f);
	KEEPS_NUMBER(double, double, 0.25);
	CHECK(cmap_get_uint32(h, "calls.number", &value) == CS_ERR_INVALID_PARAM);
	KEEPS_NUMBER(uint32, uint32_t, 70000);
	OK(cmap_inc(h, "calls.number"));
	OK(cmap_inc(h, "calls.number"));
	OK(cmap_dec(h, "calls.number"));
	OK(cmap_get_uint32(h, "calls.number", &value));
	CHECK(value == 70001);

	OK(cmap_set(h, "calls.bytes", "a\0b", 3, CMAP_VALUETYPE_BINARY));
	OK(cmap_get(h, "calls.bytes", bytes, &length, &type));
	CHECK(length == 3 && type == CMAP_VALUETYPE_BINARY && !memcmp(bytes, "a\0b", 3));
	OK(cmap_iter_init(h, "calls.n", &iteration));
	OK(cmap_iter_next(h, iteration, key, &length, &type));
	CHECK(!strcmp(key, "calls.number") && length == 4 && type == CMAP_VALUETYPE_UINT32);
	CHECK(cmap_iter_next(h, iteration, key, NULL, NULL) == CS_ERR_NO_SECTIONS);
	OK(cmap_iter_finalize(h, iteration));

	OK(cmap_track_add(h, "calls.text", CMAP_TRACK_ADD | CMAP_TRACK_DELETE, on_key, &told, &track));
	OK(cmap_set_string(h, "calls.text", "one"));
	OK(cmap_delete(h, "calls.text"));
	AWAIT(cmap, h, told.changes == (CMAP_TRACK_ADD | CMAP_TRACK_DELETE));
	OK(cmap_track_delete(h, track));
	OK(cmap_finalize(h));
}

static void on_question(corosync_cfg_handle_t h, corosync_cfg_shutdown_flags_t flags)
{
	CHECK(flags == COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST);
	OK(corosync_cfg_replyto_shutdown(h, COROSYNC_CFG_SHUTDOWN_FLAG_NO));
	told.questions++;
}

static void control(void)
{
	corosync_cfg_callbacks_t callbacks = { on_question };
	struct corosync_cfg_node_status_v1 status;
	corosync_cfg_node_address_t address;
	struct sockaddr_in inet;
	char **names, **states;
	corosync_cfg_handle_t h;
	unsigned int number;
	int count, ended;
	pid_t asker;

	OK(corosync_cfg_initialize(&h, &callbacks));
	OK(corosync_cfg_local_get(h, &number));
	CHECK(number == 1);
	OK(corosync_cfg_get_node_addrs(h, 2, 1, &count, &address));
	memcpy(&inet, address.address, sizeof inet);
	CHECK(count == 1 && inet.sin_family == AF_INET && !strcmp(inet_ntoa(inet.sin_addr), "10.77.0.2"));
	OK(corosync_cfg_node_status_get(h, 2, CFG_NODE_STATUS_V1, &status));
	CHECK(status.nodeid == 2 && status.link_status[0].enabled && !status.link_status[1].enabled);
	CHECK(!strcmp(status.link_status[0].dst_ipaddr, "10.77.0.2"));
	OK(corosync_cfg_ring_status_get(h, &names, &states, &number));
	CHECK(number == 1 && strstr(names[0], "10.77.0.1") && states[0][0] == 'n');
	OK(corosync_cfg_reopen_log_files(h));
	CHECK(corosync_cfg_kill_node(h, 9, "it is no member") == CS_ERR_NOT_EXIST);

	/* This process keeps another one from ending the daemon. */
	OK(corosync_cfg_trackstart(h, 0));
	CHECK((asker = fork()) >= 0);
	if (asker == 0) {
		OK(corosync_cfg_initialize(&h, NULL));
		CHECK(corosync_cfg_try_shutdown(h, COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST) == CS_ERR_BUSY);
		_exit(0);
	}
	AWAIT(corosync_cfg, h, told.questions == 1);
	CHECK(waitpid(asker, &ended, 0) == asker && ended == 0);
	OK(corosync_cfg_trackstop(h));
	OK(corosync_cfg_finalize(h));
}

int main(void)
{
	groups();
	end_in_callback();
	quorum();
	votes_with_model();
	votes();
	keys();
	control();
	return 0;
}
