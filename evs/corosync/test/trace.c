/*
 * The callbacks of all libraries as lines of text. A process is shown as its node id, followed by
 * "c" if it is not the main process of its host, and by "/" and the reason if it has left or joined.
 */
#include "conform.h"

#include <stdarg.h>

static const uint64_t TRACK_CONTEXT = 0x1122334455667788;

void trace_add(struct trace *t, const char *format, ...)
{
	CHECK(t->written - t->taken < COUNT(t->lines));
	va_list args;
	va_start(args, format);
	vsnprintf(t->lines[t->written++ % COUNT(t->lines)], sizeof *t->lines, format, args);
	va_end(args);
}

const char *trace_peek(struct trace *t)
{
	while (t->taken == t->written)
		EQUAL(t->dispatch(t->handle, CS_DISPATCH_ONE), CS_OK);
	return t->lines[t->taken % COUNT(t->lines)];
}

const char *trace_next(struct trace *t)
{
	const char *line = trace_peek(t);
	t->taken++;
	return line;
}

struct text { char s[100]; };
#define APPEND(text, ...) snprintf((text).s + strlen((text).s), sizeof (text).s - strlen((text).s), __VA_ARGS__)

static struct text show_ids(const uint32_t *ids, uint32_t cnt)
{
	struct text t = {""};
	for (uint32_t i = 0; i < cnt; i++)
		APPEND(t, "%s%u", i > 0 ? " " : "", ids[i]);
	return t;
}

/* show_process appends a process. The driver names the main processes in a file. */
static void show_process(struct trace *t, struct text *to, uint32_t nodeid, uint32_t pid)
{
	static __thread uint32_t mains[4];
	if (mains[1] == 0) {
		FILE *f = fopen("/run/pids", "re");
		CHECK(f != NULL && fscanf(f, "%u %u %u", &mains[1], &mains[2], &mains[3]) > 0);
		fclose(f);
	}
	CHECK(nodeid > 0 && nodeid < COUNT(mains));
	if (pid != mains[nodeid])
		t->child_pid = pid;
	APPEND(*to, "%u%s", nodeid, pid != mains[nodeid] ? "c" : "");
}

static int compare_texts(const void *a, const void *b) { return strcmp(a, b); }

/* show_processes sorts by text, since pids are not predictable, and those who left or joined have no order. */
static struct text show_processes(struct trace *t, const struct cpg_address *list, size_t cnt)
{
	static const char *const reasons[] = {"", "/join", "/leave", "/nodedown", "/nodeup", "/procdown"};
	struct text each[16] = {0}, all = {""};
	CHECK(cnt <= COUNT(each));
	for (size_t i = 0; i < cnt; i++) {
		CHECK(list[i].reason < COUNT(reasons));
		show_process(t, &each[i], list[i].nodeid, list[i].pid);
		APPEND(each[i], "%s", reasons[list[i].reason]);
	}
	qsort(each, cnt, sizeof *each, compare_texts);
	for (size_t i = 0; i < cnt; i++)
		APPEND(all, "%s%.20s", i > 0 ? " " : "", each[i].s);
	return all;
}

static struct trace *cpg_trace(cpg_handle_t h)
{
	void *t;
	EQUAL(cpg_context_get(h, &t), CS_OK);
	return t;
}

uint8_t *pattern(size_t length)
{
	uint8_t *p = malloc(length + 1);
	CHECK(p != NULL);
	for (size_t i = 0; i < length && i < 251; i++)
		p[i] = (uint8_t)(i * length);
	for (size_t done = 251; done < length; done *= 2)
		memcpy(p + done, p, done < length - done ? done : length - done);
	return p;
}

static void on_message(cpg_handle_t h, const struct cpg_name *name, uint32_t nodeid, uint32_t pid, void *message, size_t length)
{
	struct trace *t = cpg_trace(h);
	struct text from = {""};
	show_process(t, &from, nodeid, pid);
	CHECK(name->length <= CPG_MAX_NAME_LENGTH);
	EQUAL((uintptr_t)message % 8, 0);
	if (length > 0 && *(char *)message != 0) {
		trace_add(t, "%s says %.*s", from.s, (int)length, (char *)message);
	} else {
		uint8_t *want = pattern(length);
		CHECK(length == 0 || memcmp(message, want, length) == 0);
		free(want);
		trace_add(t, "%s says %zu bytes", from.s, length);
	}
	if (length > 0)
		memset(message, 0xee, length); /* allowed, and must not harm other messages */
}

static void on_group(cpg_handle_t h, const struct cpg_name *name, const struct cpg_address *members, size_t member_cnt,
		     const struct cpg_address *left, size_t left_cnt, const struct cpg_address *joined, size_t joined_cnt)
{
	struct trace *t = cpg_trace(h);
	for (const struct cpg_address *m = members + 1; m < members + member_cnt; m++)
		CHECK(m[-1].nodeid < m->nodeid || (m[-1].nodeid == m->nodeid && m[-1].pid < m->pid));
	struct text m = show_processes(t, members, member_cnt), l = show_processes(t, left, left_cnt), j = show_processes(t, joined, joined_cnt);
	trace_add(t, "%.*s(%u) [%s] -[%s] +[%s]", name->length < 20 ? (int)name->length : 20, name->value, name->length, m.s, l.s, j.s);
}

static void on_ring(cpg_handle_t h, struct cpg_ring_id ring, uint32_t cnt, const uint32_t *ids)
{
	struct trace *t = cpg_trace(h);
	t->seq = ring.seq;
	trace_add(t, "ring %u [%s]", ring.nodeid, show_ids(ids, cnt).s);
}

void open_cpg(struct trace *t, unsigned flags)
{
	*t = (struct trace){.dispatch = cpg_dispatch};
	cpg_model_v1_data_t data = {.model = CPG_MODEL_V1, .cpg_deliver_fn = on_message, .cpg_confchg_fn = on_group,
				    .cpg_totem_confchg_fn = flags != 0 ? on_ring : NULL, .flags = flags & ~(unsigned)WITH_RINGS};
	OK(cpg_model_initialize(&t->handle, CPG_MODEL_V1, (cpg_model_data_t *)&data, t));
}

struct cpg_name *group(const char *name)
{
	static __thread struct cpg_name g;
	g = (struct cpg_name){.length = (uint32_t)strlen(name)};
	memcpy(g.value, name, g.length);
	return &g;
}

void join_alone(struct trace *t, const char *name)
{
	open_cpg(t, 0);
	OK(cpg_join(t->handle, group(name)));
	const char *line = trace_next(t), *self = t->child_pid != 0 ? "c" : "";
	TEXT(line, "%s(%zu) [%u%s] -[] +[%u%s/join]", name, strlen(name), host, self, host, self);
}

cs_error_t send_bytes(cpg_handle_t h, const void *message, size_t length)
{
	struct iovec piece = {(void *)message, length};
	return cpg_mcast_joined(h, CPG_TYPE_AGREED, &piece, 1);
}

void send_text(cpg_handle_t h, const char *text) { OK(send_bytes(h, text, strlen(text))); }

static struct trace *quorum_trace(quorum_handle_t h, uint64_t seq)
{
	const void *context;
	EQUAL(quorum_context_get(h, &context), CS_OK);
	struct trace *t = (struct trace *)context;
	t->seq = seq;
	return t;
}

static void on_quorum_v0(quorum_handle_t h, uint32_t quorate, uint64_t seq, uint32_t cnt, uint32_t *ids)
{
	trace_add(quorum_trace(h, seq), "quorate %u [%s]", quorate, show_ids(ids, cnt).s);
}

static void on_quorum_v1(quorum_handle_t h, uint32_t quorate, struct quorum_ring_id ring, uint32_t cnt, const uint32_t *ids)
{
	trace_add(quorum_trace(h, ring.seq), "quorate %u ring %u [%s]", quorate, ring.nodeid, show_ids(ids, cnt).s);
}

static void on_nodes_v1(quorum_handle_t h, struct quorum_ring_id ring, uint32_t cnt, const uint32_t *ids, uint32_t joined_cnt,
			const uint32_t *joined, uint32_t left_cnt, const uint32_t *left)
{
	trace_add(quorum_trace(h, ring.seq), "ring %u [%s] -[%s] +[%s]", ring.nodeid, show_ids(ids, cnt).s, show_ids(left, left_cnt).s,
		  show_ids(joined, joined_cnt).s);
}

void open_quorum(struct trace *t, quorum_model_t model)
{
	*t = (struct trace){.dispatch = quorum_dispatch};
	uint32_t type = 99;
	if (model == QUORUM_MODEL_V0) {
		OK(quorum_initialize(&t->handle, &(quorum_callbacks_t){.quorum_notify_fn = on_quorum_v0}, &type));
		OK(quorum_context_set(t->handle, t));
	} else {
		quorum_model_v1_data_t data = {.model = model, .quorum_notify_fn = on_quorum_v1, .nodelist_notify_fn = on_nodes_v1};
		OK(quorum_model_initialize(&t->handle, model, (quorum_model_data_t *)&data, &type, t));
	}
	EQUAL(type, QUORUM_SET);
}

void await_hosts(uint32_t cnt)
{
	quorum_handle_t h;
	struct trace t;
	UNTIL(quorum_initialize(&h, NULL, &(uint32_t){0}) == CS_OK);
	OK(quorum_finalize(h));
	open_quorum(&t, QUORUM_MODEL_V0);
	OK(quorum_trackstart(t.handle, CS_TRACK_CHANGES));
	if (cnt == 1)
		trace_next(&t);
	else
		SKIP_TO(&t, "quorate 1 [1 2 3]");
	OK(quorum_finalize(t.handle));
	open_cpg(&t, 0); /* a join follows all that libcpg reports of the change */
	OK(cpg_join(t.handle, group("ready")));
	trace_next(&t);
	OK(cpg_finalize(t.handle));
}

static struct trace *votes_trace(votequorum_handle_t h, uint64_t context)
{
	void *t;
	EQUAL(context, TRACK_CONTEXT);
	EQUAL(votequorum_context_get(h, &t), CS_OK);
	return t;
}

static void on_votes(votequorum_handle_t h, uint64_t context, uint32_t quorate, uint32_t cnt, votequorum_node_t *nodes)
{
	struct text all = {""};
	for (uint32_t id = 0; id <= 3; id++)
		for (uint32_t i = 0; i < cnt; i++)
			if (nodes[i].nodeid == id)
				APPEND(all, "%s%u/%u", all.s[0] != 0 ? " " : "", id, nodes[i].state);
	trace_add(votes_trace(h, context), "quorate %u [%s]", quorate, all.s);
}

static void on_expected(votequorum_handle_t h, uint64_t context, uint32_t votes) { trace_add(votes_trace(h, context), "expected %u", votes); }

static void on_voters(votequorum_handle_t h, uint64_t context, votequorum_ring_id_t ring, uint32_t cnt, uint32_t *ids)
{
	struct trace *t = votes_trace(h, context);
	t->seq = ring.seq;
	trace_add(t, "ring %u [%s]", ring.nodeid, show_ids(ids, cnt).s);
}

void open_votequorum(struct trace *t)
{
	*t = (struct trace){.dispatch = votequorum_dispatch};
	votequorum_callbacks_t callbacks = {.votequorum_quorum_notify_fn = on_votes, .votequorum_expectedvotes_notify_fn = on_expected,
					    .votequorum_nodelist_notify_fn = on_voters};
	OK(votequorum_initialize(&t->handle, &callbacks));
	OK(votequorum_context_set(t->handle, t));
	OK(votequorum_trackstart(t->handle, TRACK_CONTEXT, CS_TRACK_CHANGES));
}

static struct text show_value(struct cmap_notify_value v)
{
	struct text t = {""};
	if (v.type == 0)
		APPEND(t, "none");
	else if (v.type == CMAP_VALUETYPE_STRING)
		APPEND(t, "%s(%zu)", (const char *)v.data, v.len);
	else if (v.type == CMAP_VALUETYPE_UINT64 && v.len == 8) /* Corosync does not align it */
		APPEND(t, "%llu", *(unsigned long long *)memcpy(&(unsigned long long){0}, v.data, 8));
	else
		APPEND(t, "type %d(%zu)", v.type, v.len);
	return t;
}

/* trace_key stores the handle of the track in seq. */
void trace_key(cmap_handle_t h, cmap_track_handle_t track, int32_t event, const char *key, struct cmap_notify_value new_value,
	       struct cmap_notify_value old_value, void *trace)
{
	struct trace *t = trace;
	EQUAL(h, t->handle);
	t->seq = track;
	const char *what = event == CMAP_TRACK_ADD ? "add" : event == CMAP_TRACK_MODIFY ? "modify" : event == CMAP_TRACK_DELETE ? "delete" : "?";
	trace_add(t, "%s %s: %s to %s", what, key, show_value(old_value).s, show_value(new_value).s);
}

void open_cmap(struct trace *t)
{
	*t = (struct trace){.dispatch = cmap_dispatch};
	OK(cmap_initialize(&t->handle));
}

static struct trace *cfg_trace; /* a handle of cfg has no context */

static void on_shutdown(corosync_cfg_handle_t h, corosync_cfg_shutdown_flags_t flags)
{
	EQUAL(h, cfg_trace->handle);
	trace_add(cfg_trace, "shutdown %d", flags);
}

void open_cfg(struct trace *t)
{
	*t = (struct trace){.dispatch = corosync_cfg_dispatch};
	cfg_trace = t;
	OK(corosync_cfg_initialize(&t->handle, &(corosync_cfg_callbacks_t){.corosync_cfg_shutdown_callback = on_shutdown}));
}
