package rdma

import "testing"

func TestOnlyOneWellFormedValueIsAPromise(t *testing.T) {
	for _, c := range []struct {
		values []string
		want   Promise
	}{
		{nil, Promise{}},
		{[]string{"revocable"}, Promise{Revocable: true}},
		{[]string{"revocable; mbps=400000"}, Promise{Revocable: true, Mbps: 400000}},
		{[]string{"revocable;future=1;mbps=25000 "}, Promise{Revocable: true, Mbps: 25000}},
		{[]string{"revocable; mbps=-1"}, Promise{Revocable: true}},
		{[]string{"revocable; mbps=99999999999"}, Promise{Revocable: true}},
		{[]string{"irrevocable; mbps=1"}, Promise{}},
		{[]string{"revocable", "no"}, Promise{}},
	} {
		if got := ParsePromise(c.values); got != c.want {
			t.Errorf("%q: got %+v, want %+v", c.values, got, c.want)
		}
	}
}

func FuzzParsePromise(f *testing.F) {
	f.Add("revocable; mbps=400000")
	f.Fuzz(func(t *testing.T, value string) {
		p := ParsePromise([]string{value})
		if again := ParsePromise([]string{p.String()}); again != p {
			t.Fatalf("%q: read %+v, and %+v from its own text", value, p, again)
		}
	})
}
