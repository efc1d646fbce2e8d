package metadata

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

func subscribeFrom(o RuleOrigin) *Command {
	c := subscribeCommand("a", "b")
	c.Log.Subscribers[0].Origin = o
	return c
}

func TestARuleOriginExtendsTheReleasedSubscriber(t *testing.T) {
	s := Subscriber{Kind: SubscriberReplication}
	want := append(appendSubscriber(nil, &s), "\x03::1\x05https"...)
	want[4] = 0x82 // the kind
	s.Origin = RuleOrigin{"::1", "https"}
	if got := appendSubscriber(nil, &s); !bytes.Equal(got, want) {
		t.Errorf("got %x, expected %x", got, want)
	}
	c := subscribeFrom(s.Origin)
	if got, err := DecodeCommand(c.Append(nil)); err != nil || !reflect.DeepEqual(got.Log, c.Log) {
		t.Errorf("got %+v, %v", got, err)
	}
	long := subscribeFrom(RuleOrigin{Address: strings.Repeat("1", MaxSubscriberText+1)})
	if _, err := DecodeCommand(long.Append(nil)); err == nil {
		t.Error("decoded an origin that is too long")
	}
}
