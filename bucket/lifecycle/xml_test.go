package lifecycle

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func document(rules ...string) string {
	return "<LifecycleConfiguration><Rule>" + strings.Join(rules, "</Rule><Rule>") + "</Rule></LifecycleConfiguration>"
}

// store does what PutBucketLifecycleConfiguration does with a body.
func store(text string) ([]byte, error) {
	var root Element
	if err := xml.Unmarshal([]byte(text), &root); err != nil {
		return nil, &Error{MalformedXML, err.Error()}
	}
	c, err := FromXML(&root)
	if err != nil {
		return nil, err
	}
	return c.Encode()
}

func load(t testing.TB, text string) *Config {
	t.Helper()
	stored, err := store(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	c, err := Decode(stored)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return c
}

const (
	enabled = "<Status>Enabled</Status>"
	oneDay  = "<Expiration><Days>1</Days></Expiration>"
	tagAB   = "<Tag><Key>a</Key><Value>b</Value></Tag>"
	abort   = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
	markers = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
)

func noncurrent(content string) string {
	return "<NoncurrentVersionExpiration>" + content + "</NoncurrentVersionExpiration>"
}

// acceptedRules are rules as clients send them, and as they are returned if that differs.
func acceptedRules() [][2]string {
	return [][2]string{
		{"<Prefix>logs/</Prefix>" + enabled + oneDay},
		{"<Prefix></Prefix><Status>Disabled</Status>" + oneDay},
		{enabled + markers},
		{"<Filter></Filter>" + enabled + abort},
		{"<Filter><Prefix></Prefix></Filter>" + enabled + oneDay + noncurrent("<NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>100</NewerNoncurrentVersions>") + abort},
		{"<Filter><Prefix> a&amp;&lt;ü&#xD; </Prefix></Filter>" + enabled + noncurrent("<NewerNoncurrentVersions>3</NewerNoncurrentVersions>")},
		{"<Filter>" + tagAB + "</Filter>" + enabled + "<Expiration><Days>1</Days><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>"},
		{"<Filter><Prefix></Prefix><ObjectSizeLessThan>5</ObjectSizeLessThan></Filter>" + enabled + oneDay},
		{"<Filter><And><Prefix></Prefix>" + tagAB + "</And></Filter>" + enabled + oneDay},
		{"<Filter><And><Prefix>p</Prefix>" + tagAB + "<Tag><Key>c</Key><Value></Value></Tag><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>" + enabled + oneDay},
		{enabled + "<Expiration><Date>2030-01-01</Date></Expiration>", enabled + "<Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration>"},
		{enabled + "<Expiration><Date>2030-01-01T02:00:00+02:00</Date></Expiration>", enabled + "<Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration>"},
		{"\n <Expiration>\n <Days> 1 </Days> </Expiration> <!-- c --> <Status> Enabled </Status> <Filter/>", "<Filter></Filter>" + enabled + oneDay},
	}
}

func TestRulesComeBackAsTheyWereSent(t *testing.T) {
	for _, rule := range acceptedRules() {
		if rule[1] == "" {
			rule[1] = rule[0]
		}
		if got := string(load(t, document("<ID>id</ID>"+rule[0])).XML()); !strings.HasSuffix(got, `/"><Rule><ID>id</ID>`+rule[1]+"</Rule></LifecycleConfiguration>") {
			t.Errorf("sent %s\n got %s", rule[0], got)
		}
	}
}

func TestInvalidRulesAreRefusedWithTheirCause(t *testing.T) {
	filter := func(content string) string { return "<Filter>" + content + "</Filter>" + enabled + oneDay }
	expire := func(content string) string { return enabled + "<Expiration>" + content + "</Expiration>" }
	for _, tc := range []struct {
		rule string
		code Code
		says string
	}{
		{oneDay, MalformedXML, "Status"},
		{"<Status>enabled</Status>" + oneDay, MalformedXML, "Status"},
		{enabled, InvalidRequest, "one action"},
		{"<ID>" + strings.Repeat("ü", 256) + "</ID>" + enabled + oneDay, InvalidArgument, "ID length"},
		{"<ID>first</ID>" + enabled + oneDay, InvalidArgument, "unique"},
		{enabled + oneDay + "<Transition><Days>1</Days></Transition>", NotImplemented, "Transition"},
		{enabled + "<NoncurrentVersionTransition/>", NotImplemented, "NoncurrentVersionTransition"},
		{enabled + oneDay + "<DelMarkerExpiration/>", MalformedXML, "DelMarkerExpiration"},
		{enabled + oneDay + oneDay, MalformedXML, "more than one Expiration"},
		{expire(""), MalformedXML, "Days"},
		{expire("<Days>0</Days>"), InvalidArgument, "'Days'"},
		{expire("<Days>2147483648</Days>"), InvalidArgument, "'Days'"},
		{expire("<Days>1.5</Days>"), MalformedXML, "integer"},
		{expire("<Days>1</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>"), MalformedXML, "ExpiredObjectAllVersions"},
		{expire("<Days>1</Days><Date>2030-01-01</Date>"), MalformedXML, "only one of"},
		{expire("<Days>1</Days><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>"), MalformedXML, "only one of"},
		{expire("<Date>2030-01-01T00:00:01Z</Date>"), InvalidArgument, "midnight"},
		{expire("<Date>2030-01-01T00:00:00+01:00</Date>"), InvalidArgument, "midnight"},
		{expire("<Date>20300101</Date>"), MalformedXML, "a date"},
		{expire("<ExpiredObjectDeleteMarker>maybe</ExpiredObjectDeleteMarker>"), MalformedXML, "true or false"},
		{enabled + noncurrent("<NoncurrentDays>-1</NoncurrentDays>"), InvalidArgument, "NoncurrentDays"},
		{enabled + noncurrent("<NewerNoncurrentVersions>101</NewerNoncurrentVersions>"), InvalidArgument, "NewerNoncurrentVersions"},
		{enabled + noncurrent("<NewerNoncurrentVersions>0</NewerNoncurrentVersions>"), InvalidArgument, "NewerNoncurrentVersions"},
		{enabled + strings.Replace(abort, "7", "0", 1), InvalidArgument, "DaysAfterInitiation"},
		{filter(tagAB) + abort, InvalidRequest, "AbortIncompleteMultipartUpload"},
		{"<Filter>" + tagAB + "</Filter>" + enabled + markers, InvalidRequest, "ExpiredObjectDeleteMarker"},
		{"<Prefix>a</Prefix>" + filter(""), MalformedXML, "both Prefix and Filter"},
		{tagAB + enabled + oneDay, MalformedXML, `"Tag"`},
		{filter("logs/"), MalformedXML, "not text"},
		{filter("<prefix>a</prefix>"), MalformedXML, `"prefix"`},
		{filter("<Prefix><Value>a</Value></Prefix>"), MalformedXML, `"Value"`},
		{filter("<Prefix>a</Prefix><Prefix></Prefix>"), MalformedXML, "more than one Prefix"},
		{filter("<And><Suffix>.tmp</Suffix></And>"), MalformedXML, `"Suffix"`},
		{filter("<Prefix>a</Prefix><And><Prefix/></And>"), MalformedXML, "only element"},
		{filter("<Prefix>a</Prefix>" + tagAB), MalformedXML, "in And"},
		{filter("<Prefix>" + strings.Repeat("a", 1025) + "</Prefix>"), InvalidRequest, "prefix"},
		{filter("<Tag/>"), InvalidRequest, "key"},
		{filter("<And>" + tagAB + tagAB + "</And>"), InvalidRequest, "Duplicate"},
		{filter("<And>" + strings.Repeat(tagAB, 11) + "</And>"), InvalidRequest, "at most 10"},
		{filter("<ObjectSizeGreaterThan>-1</ObjectSizeGreaterThan>"), InvalidRequest, "negative"},
		{filter("<And><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan><ObjectSizeLessThan>5</ObjectSizeLessThan></And>"), InvalidRequest, "greater than"},
	} {
		_, err := store(document("<ID>first</ID>"+enabled+oneDay, tc.rule))
		expectRefusal(t, err, tc.code, "Lifecycle rule 2: ", tc.says)
	}
}

func expectRefusal(t *testing.T, err error, code Code, says ...string) {
	t.Helper()
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Code != code || slices.ContainsFunc(says, func(text string) bool { return !strings.Contains(e.Message, text) }) {
		t.Errorf("got %#v, expected %s with %q", err, code, says)
	}
}

//test:norace
func TestLimitsOfAConfiguration(t *testing.T) {
	rules := func(n, prefixBytes int) string {
		return document(slices.Repeat([]string{fmt.Sprintf("<Prefix>%0*d</Prefix>", prefixBytes, 0) + enabled + oneDay + abort + noncurrent("<NoncurrentDays>2</NoncurrentDays>")}, n)...)
	}
	if c := load(t, rules(MaxRules, 300)); len(c.Rules) != MaxRules { // each gets its own ID
		t.Errorf("%d rules", len(c.Rules))
	}
	_, err := store(rules(MaxRules+1, 1))
	expectRefusal(t, err, InvalidRequest, "1001 rules")
	_, err = store(rules(MaxRules, 1000))
	expectRefusal(t, err, InvalidRequest, "shorter rules")
	_, err = store("<LifecycleConfiguration/>")
	expectRefusal(t, err, MalformedXML, "at least one rule")
	_, err = store("<Tagging><Rule>" + enabled + oneDay + "</Rule></Tagging>")
	expectRefusal(t, err, MalformedXML, "Tagging")
}

const storedExample = "\x01" + `{"rules":[{"id":"a","enabled":true,"form":2,"prefix":"p","tags":[{"key":"a","value":"b"}],"larger_than":1,"smaller_than":9,` +
	`"date":"2030-01-01T00:00:00Z","expired_marker":false,"noncurrent_days":2,"keep_newer":3},{"id":"b","days":1,"abort_days":7}],` +
	`"min_transition_size":"varies_by_storage_class"}` + "\n"

func TestTheStoredFormIsStableAndStrict(t *testing.T) {
	c, err := Decode([]byte(storedExample))
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.Encode(); err != nil || string(again) != storedExample {
		t.Errorf("%q, %v", again, err)
	}
	for _, edit := range [][2]string{{"\x01", "\x02"}, {`"prefix"`, `"suffix"`}, {`"form":2`, `"form":3`}, {`"days":1`, `"days":0`}, {"\n", "{}"}, {"}\n", ""}} {
		if _, err := Decode([]byte(strings.Replace(storedExample, edit[0], edit[1], 1))); err == nil {
			t.Errorf("accepted with %q", edit[1])
		}
	}
}

// FuzzXML requires that what is accepted can be read back, and is unchanged when a client sends it again.
func FuzzXML(f *testing.F) {
	for _, rule := range acceptedRules() {
		f.Add(document(rule[0]))
	}
	f.Fuzz(func(t *testing.T, text string) {
		stored, err := store(text)
		if err != nil {
			if _, refusal := errors.AsType[*Error](err); !refusal {
				t.Fatalf("%v has no S3 code", err)
			}
			return
		}
		if again, err := store(string(load(t, text).XML())); err != nil || !bytes.Equal(again, stored) {
			t.Fatalf("%q became %q, %v", stored, again, err)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(storedExample))
	f.Fuzz(func(t *testing.T, stored []byte) {
		c, err := Decode(stored)
		if err != nil {
			return
		}
		const created = 1 << 40
		if e := c.Schedule(Day).Noncurrent(Version{Key: "p"}, created, 100); e.Reached(created) {
			t.Fatalf("%+v expires a version at once", e.Rule)
		}
	})
}
