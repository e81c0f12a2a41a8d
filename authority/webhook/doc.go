// Package webhook informs other systems about events. The leader posts each event that a
// webhook subscribes to, as a JWS of its status key, in the order of the log.
//
// Nothing waits for a receiver. There is no queue, only a position in the log for each
// webhook, so a receiver may be away for any time at no cost. The position is recorded
// every few seconds (command.NoteDelivered). So after a change of the leader the last
// events may be sent twice, and a receiver recognizes them by their number.
//
// A Slack webhook gets batches of events as text, and reminders. Reminders are derived from the
// state and are not events, so other webhooks never see them. The time and digest of the last
// one are recorded with the position, and only after it has arrived.
//
// A chat server may refuse a message for its size or content. The batch is then split, a single event is
// shortened, and finally a fixed notice takes its place. The event is skipped only if the server accepts that
// notice, and then still refuses the event. If it refuses the notice, the fault is not the event's, and it is
// retried as after any other failure.
//
// Threat model. Whoever can configure webhooks can make the leader connect to a host. So
// only HTTPS with a verified certificate is allowed, or HTTP to the node itself, without
// redirects or proxies, and at most a few KiB of the answer are read. Of those, only an error code
// is reported, because anybody who can read the status sees it. A receiver must
// verify the signature of an event (client.VerifyEvent), because anybody can send it one.
//
// Concurrency. One goroutine (Run) starts another one for each webhook while this node
// leads. They share only a progress and the listCaches, each under its lock.
package webhook
