package metadata

import (
	"encoding/binary"

	"objstore/internal/ident"
)

// The commands of the change log, with the fields of Command.Log that they use. They need
// format level 4. All but the first also work in a deleted bucket; see LogState.Command.
const (
	// OpSetNotifications replaces the notification subscribers: Subscribers, BucketName,
	// BucketCreated. One that keeps its name and target keeps its cursor. New ones start at the end.
	OpSetNotifications Op = 28
	// OpRenewWatch adds the watch Advance.Name at the end of the log, or renews it: Advance,
	// LifetimeMS, BucketName, BucketCreated. The cursor moves only if Advance.ID matches. A lifetime
	// of 0 removes the watch. Result.Version is its ID, and Result.Seq the end of the log.
	OpRenewWatch Op = 29
	// OpAdvanceCursor commits Advance, and returns the cursor in Result.Seq. PreconditionFailed means
	// that the subscriber was removed or replaced.
	OpAdvanceCursor Op = 30
	// OpTrimLog removes lapsed watches and the expired log of a deleted bucket. Unless KeepBytes is 0,
	// it also drops the oldest changes until at most that much is left.
	OpTrimLog Op = 31
	// OpAcknowledgeGaps subtracts Seen from a subscriber's counts. It is fenced like OpAdvanceCursor.
	OpAcknowledgeGaps Op = 32
)

// Limits of a span's subscribers.
const (
	MaxNotificationSubscribers = 16
	MaxWatchSubscribers        = 128
	MaxSubscriberConfig        = 256 << 10 // bytes, of all subscribers of one kind together
	MaxSubscriberText          = 255       // bytes of a name, a target or an author
	MaxWatchLifetimeMS         = 10 * 60 * 1000
)

// LogCommand holds the arguments of the change log's commands.
type LogCommand struct {
	// LimitBytes, unless 0, becomes the span's limit. Each of the commands may carry it.
	LimitBytes int64
	// The log keeps the bucket's name and creation time, because it outlives the bucket.
	BucketName    string
	BucketCreated int64 // Unix milliseconds

	Subscribers []Subscriber
	Advance     CursorAdvance
	Seen        SeenGaps
	LifetimeMS  int64
	KeepBytes   int64
}

// CursorAdvance reports a subscriber's progress. A cursor never moves back.
type CursorAdvance struct {
	Name     string
	ID       ident.ID // Subscriber.ID
	Position uint64   // the new cursor
	// Handled is how many consecutive changes, ending at Position, the consumer has dealt with. A
	// full log may have dropped some of them before this commit. They then stop counting as missed.
	Handled uint64
	// GivenUp is how many changes since the last advance were passed undelivered. They count as missed.
	GivenUp uint64
}

// SeenGaps holds the counts that an operator has seen, so that later losses stay visible.
type SeenGaps struct {
	Name         string
	ID           ident.ID // Subscriber.ID
	Gaps, Missed uint64
}

func (c *LogCommand) append(b []byte) []byte {
	b = appendInt(appendStr(appendInt(b, c.LimitBytes), c.BucketName), c.BucketCreated)
	b = c.Advance.append(appendList(b, c.Subscribers, appendSubscriber))
	b = appendUvarints(append(appendStr(b, c.Seen.Name), c.Seen.ID[:]...), c.Seen.Gaps, c.Seen.Missed)
	return appendInt(appendInt(b, c.LifetimeMS), c.KeepBytes)
}

func readLogCommand(d *dec) LogCommand {
	return LogCommand{LimitBytes: d.int(), BucketName: d.str(), BucketCreated: d.int(),
		Subscribers: list(d, minSubscriber, readSubscriber), Advance: readCursorAdvance(d),
		Seen: SeenGaps{Name: d.str(), ID: d.id(), Gaps: d.uv(), Missed: d.uv()}, LifetimeMS: d.int(), KeepBytes: d.int()}
}

func (a *CursorAdvance) append(b []byte) []byte {
	return appendUvarints(append(appendStr(b, a.Name), a.ID[:]...), a.Position, a.Handled, a.GivenUp)
}

func readCursorAdvance(d *dec) CursorAdvance {
	return CursorAdvance{Name: d.str(), ID: d.id(), Position: d.uv(), Handled: d.uv(), GivenUp: d.uv()}
}

func appendUvarints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func (c *LogCommand) validate(op Op) error {
	switch {
	case c.LimitBytes != 0 && c.LimitBytes < MinLogLimit:
		return invalid("change log limit of %d bytes, expected at least %d", c.LimitBytes, MinLogLimit)
	case c.KeepBytes < 0:
		return invalid("trim the change log to %d bytes, expected 0 or more", c.KeepBytes)
	case c.LifetimeMS < 0 || c.LifetimeMS > MaxWatchLifetimeMS:
		return invalid("watch lifetime of %d ms, expected 0 to %d", c.LifetimeMS, MaxWatchLifetimeMS)
	case c.Advance.Handled > c.Advance.Position:
		return invalid("%d changes handled up to position %d, expected no more than that", c.Advance.Handled, c.Advance.Position)
	case max(len(c.BucketName), len(c.Advance.Name), len(c.Seen.Name)) > MaxSubscriberText:
		return invalid("a bucket or subscriber name has more than %d bytes", MaxSubscriberText)
	case op == OpRenewWatch && c.Advance.Name == "":
		return invalid("a watch without a name")
	}
	return validSubscribers(c.Subscribers)
}

func validSubscribers(list []Subscriber) error {
	if len(list) > MaxNotificationSubscribers {
		return invalid("%d targets for one bucket, expected at most %d", len(list), MaxNotificationSubscribers)
	}
	size := 0
	for i := range list {
		s := &list[i]
		if s.Name == "" || max(len(s.Name), len(s.Target), len(s.Author)) > MaxSubscriberText {
			return invalid("a subscriber needs a name; its name, target and author may have %d bytes each", MaxSubscriberText)
		}
		if findSubscriber(list[:i], func(other *Subscriber) bool { return other.Name == s.Name }) != nil {
			return invalid("subscriber %q is listed twice", s.Name)
		}
		size += len(s.Config)
	}
	if size > MaxSubscriberConfig {
		return invalid("rules of %d bytes, expected at most %d", size, MaxSubscriberConfig)
	}
	return nil
}
