// Package admission keeps an overloaded service from working for callers who have left.
//
// A submitted command cannot be withdrawn, and all later commands and reads wait for it. So only a short time's worth of
// commands is submitted, and the others wait where a caller who gives up costs nothing:
//
//   - a [Budget] says how many commands a replica may have under way, from the speed of its state machine;
//   - a [Queue] holds the calls that wait, in a replica, a Client or a Reader, and chooses the next one.
//
// Neither refuses a call. Both are pure, and not safe for concurrent use. Times are in ns of any monotonic clock.
//
// Refusing calls that look late would fail healthy ones on slow disks. Always taking the newest call first would fail the
// oldest after each pause. So calls keep their order until an answer comes too late. The price is a gap in the answers when
// an overload begins. Where a healthy service and an overloaded one need different rules, the healthy one wins.
package admission

const ms = 1_000_000
