package event

import (
	"encoding/xml"
	"reflect"
	"strings"
	"testing"

	"objstore/metadata"
)

const created = "<Event>s3:ObjectCreated:*</Event>"

func document(rules string) string { return "<" + rootName + ">" + rules + "</" + rootName + ">" }

func queue(content string) string {
	return "<QueueConfiguration><Queue>q</Queue>" + content + "</QueueConfiguration>"
}

func filter(pairs ...string) (text string) {
	for i := 0; i < len(pairs); i += 2 {
		text += "<FilterRule><Name>" + pairs[i] + "</Name><Value>" + pairs[i+1] + "</Value></FilterRule>"
	}
	return "<Filter><S3Key>" + text + "</S3Key></Filter>"
}

func parse(text string) (Rules, error) {
	var root Element
	if err := xml.Unmarshal([]byte(text), &root); err != nil {
		return nil, err
	}
	return root.Rules()
}

var example = document(queue("<Id>images</Id>"+created+filter("Prefix", "a &amp;+/", "suffix", ".jpg")) +
	"<TopicConfiguration><Id>rest</Id><Topic>t</Topic><Event>s3:ObjectRemoved:*</Event><Event>s3:ObjectAccessed:*</Event>" +
	"<Event>s3:ObjectCreated:Copy</Event>" + filter() + "</TopicConfiguration>")

func TestTheFirstMatchingRuleSelectsAChange(t *testing.T) {
	rules, err := parse(example)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		kind      metadata.ChangeKind
		key, want string
	}{
		{metadata.ChangeCopy, "a &+/x.jpg", "images"}, {metadata.ChangeCopy, "x", "rest"}, {metadata.ChangeMarker, "x", "rest"},
		{metadata.ChangePut, "a &+/x.JPG", ""}, {metadata.ChangePut, "x.jpg", ""}, {metadata.ChangeExpired, "x", ""},
		{metadata.ChangeTagsPut, "a &+/x.jpg", ""}, {metadata.ChangeRetention, "a &+/x.jpg", ""}, {200, "x", ""},
	} {
		if r := rules.Match(&metadata.Change{Kind: c.kind, Key: c.key}); (r == nil) != (c.want == "") || (r != nil && r.ID != c.want) {
			t.Errorf("%+v: got %+v", c, r)
		}
	}
}

func TestMistakesAreRefusedByName(t *testing.T) {
	for rules, want := range map[string]string{
		queue(""): "no event",
		queue("<Event>s3:ObjectAccessed:*</Event>"):                  "reads cause no events",
		queue(created + "<Event>s3:Replication:*</Event>"):           "s3:Replication:*",
		queue(created + "<Filter>logs/</Filter>"):                    "not text",
		queue(created + "<Filter><Key/></Filter>"):                   `"Key"`,
		queue(created + filter() + filter()):                         "more than one Filter",
		queue(created + filter("prefx", "a")):                        "prefx",
		queue(created + filter("prefix", "a", "Prefix", "b")):        "one prefix",
		queue(created + filter("suffix", strings.Repeat("x", 1025))): "1024 bytes",
		queue("<Id>" + strings.Repeat("x", 256) + "</Id>"):           "255 bytes",
		strings.Repeat(queue("<Id>a</Id>"+created), 2):               "rule 2: another rule",
		strings.Repeat(queue(created), MaxRules+1):                   "limit is 100",
		"<TopicConfiguration/>":                                      "ARN",
	} {
		if _, err := parse(document(rules)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: %v, want %q", rules, err, want)
		}
	}
	if rules, err := parse(document(strings.Repeat(queue(created), MaxRules))); len(rules) != 1 {
		t.Errorf("a repeated rule gives %d rules: %v", len(rules), err)
	}
}

func TestTheStoredFormIsStable(t *testing.T) {
	const text = `{"version":1,"rules":[{"index":1,"id":"i","element":"Queue","arn":"a","events":["s3:ObjectTagging:*"],"prefix":"p","suffix":"s"}]}`
	rules, err := Decode([]byte(text))
	if again, _ := rules.Encode(); err != nil || string(again) != text {
		t.Errorf("got %s, %v", again, err)
	}
	if _, err := Decode([]byte(`{"version":2}`)); err == nil {
		t.Error("a later version was read as no rules")
	}
}

func FuzzRulesRoundTrip(f *testing.F) {
	f.Add(example)
	f.Add(document(""))
	f.Add(document(queue(created + filter("suffix", " &#xD;"))))
	f.Add(`{"version":1,"rules":[{}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = Decode([]byte(text))
		rules, err := parse(text)
		if err != nil {
			return
		}
		config, _ := rules.Encode()
		if again, err := Decode(config); err != nil || !reflect.DeepEqual(again, rules) {
			t.Fatalf("%s: %v", config, err)
		}
		written, _ := rules.XML()
		if again, err := parse(string(written)); err != nil || !reflect.DeepEqual(again, rules) {
			t.Fatalf("%s: %v", written, err)
		}
	})
}
