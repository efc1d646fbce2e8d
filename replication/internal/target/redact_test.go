package target

import (
	"cmp"
	"errors"
	"testing"

	"objstore/internal/edge/arn"
)

func TestExplainHidesPartsOfAWebhookURLButNotOrdinaryWords(t *testing.T) {
	for _, c := range []struct{ path, text, want string }{ // an empty want is the text unchanged
		{"/hook/SECRET", `webhook "SECRET" is not registered`, `webhook "***" is not registered`},
		{"/hook/SECRET", `\/hook\/SECRET`, `***`},
		{"/hook/SECRET", `%2Fhook%2FSECRET`, `%2Fhook%2F***`},
		{"/hook/swordfish", `\/hook\/swordfish`, `***`},
		{"/hook/qwertyuiopasdfgh", `no qwertyuiopasdfgh`, `no ***`},
		{"/?a=1&token=SECRET", `a=1&amp;token=SECRET`, `a=1&amp;***`},
		{"/?a=1&token=swordfish", `a=1\u0026token=swordfish`, `a=1\u0026***`},
		{"/?a=1&x7Kq92mZab==", `x7Kq92mZab\u003d`, `***\u003d`},
		{"/?k=a%2Fb+c%3Dd", `a%2Fb+c%3Dd, a/b+c=d, a/b c=d`, `***, ***, ***`},
		{"/?k=x7Kq92%zz", `bad x7Kq92%zz`, `bad ***`},
		{"/?k=x7Kq92%2FmZ41pL", `x7Kq92\/mZ41pL`, `***\/***`},
		{"/x7Kq92/x7Kq92mZ", `no x7Kq92mZ`, `no ***`},
		{"/hook/0b5e7c1a-93fd-4e21-8a77", `no /hook/0b5e7c1a-93fd-4e...`, `no /hook/***...`},
		{"/events", `too many events`, ""},
		{"/webhook/Notifications?mode=invalid", `Notifications: invalid webhook`, ""},
		{"/bucket-events?api-version=1", `bucket events need another api-version`, ""},
		{"/ingest-1", `https://ingest-1.example: lookup ingest-1.example`, ""},
	} {
		e := Endpoint{Kind: arn.Webhook, URL: "https://ingest-1.example" + c.path}
		if got, want := e.Explain(errors.New(c.text)).Error(), cmp.Or(c.want, c.text); got != want {
			t.Errorf("%s: got %q, want %q", c.path, got, want)
		}
	}
}
