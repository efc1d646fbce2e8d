package metadata

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

// Samples of everything that versioning adds to the encodings.

var (
	sampleTags     = []Pair{{"team", "a"}, {"empty", ""}}
	sampleLock     = Lock{Retention{Compliance, 1 << 41}, HoldOn}
	sampleTarget   = VersionID{Seq: 300, ID: testID('V', 1)}
	sampleState    = BucketState{VersioningSuspended, testID('L', 1)}
	sampleUsage    = Usage{1, 2, 3, 4, 5, true}
	sampleSettings = BucketSettings{VersioningEnabled, LockConfig{true, Governance, 30, 0}, 1 << 40, []byte("rules"), sampleTags}
)

func versioningCommands() []*Command {
	return []*Command{
		{Op: OpPut, Key: "k", Version: &Version{ID: testID('V', 1), Tags: sampleTags, Lock: sampleLock}},
		{Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: testID('U', 1), Lock: sampleLock}},
		{Op: OpDeleteVersion, Key: "k", Target: sampleTarget, BypassGovernance: true, Precondition: Precondition{IfMatch: []string{"e"}}},
		{Op: OpSetTags, Key: "k", Target: VersionID{Null: true}, Expect: testID('V', 2), Tags: sampleTags},
		{Op: OpSetRetention, Key: "k", Target: sampleTarget, BypassGovernance: true, Lock: sampleLock},
		{Op: OpSetLegalHold, Key: "k", Lock: Lock{Hold: HoldOff}},
		{Op: OpConfigure, Setting: SetLock, Settings: sampleSettings},
		{Op: OpExpire, LifecycleID: testID('L', 1), Expirations: []Expiration{{ExpireNoncurrent, "k", testID('V', 1), 300, 5, TagsHash(sampleTags), 2, 301}}},
		{Op: OpCountUsage},
		{Op: OpIndexBlobs, Count: 300},
		{Op: OpSetDefaultEncryption, DefaultEncryption: sampleDefault},
		{Op: OpPut, Key: "k", Version: &Version{ID: testID('V', 1), Encryption: sampleEncryption}},
		{Op: OpSetBucketKey, BucketKey: &BucketKey{Name: "tenant", ID: testID('K', 1), Wrapped: []byte("new")}, OldWrapped: []byte("old")},
	}
}

func versionedResult() *Result {
	return &Result{Version: testID('V', 1), Seq: 300, Versioned: true, DeleteMarker: true, Bucket: sampleState}
}

func versionQueries() []*Query {
	return []*Query{
		{Op: QueryGetVersion, Key: "k", Target: sampleTarget, Select: PartSelection{By: SelectNone}},
		{Op: QueryVersions, After: "k", Target: VersionID{Null: true}, WithTags: true, Max: 5},
		{Op: QueryEncryption, KeyName: "tenant"},
	}
}

func versionedAnswer() *Answer {
	return &Answer{
		Version:  &Version{ID: testID('V', 1), Seq: 300, Key: "k", Versioned: true, Tags: sampleTags, Bucket: sampleState},
		Upload:   &Upload{ID: testID('U', 1), Tags: sampleTags, Done: &UploadDone{Version: testID('V', 1), Seq: 300}},
		Versions: []VersionEntry{{Entry{Key: "k", Version: testID('V', 1), Size: 1, ETag: "e", ModTime: 2}, 300, true, true, true, sampleTags, sampleLock}},
		Buckets:  []BucketStatus{{testID('b', 1), sampleSettings, testID('L', 1), sampleUsage}},
	}
}

// versioningEncodings returns their lines of the golden file.
func versioningEncodings() string {
	var out strings.Builder
	for _, q := range versionQueries() {
		fmt.Fprintf(&out, "query %d %x\n", q.Op, q.Append(nil))
	}
	a := versionedAnswer()
	current := currentOf(a.Version)
	span := spanState{spanSettings: spanSettings{sampleSettings.Lock, 9, testID('L', 1), sampleUsage, "lk"}}
	fmt.Fprintf(&out, "result-versioned %x\nanswer-versioned %x\nl-versioned %x\nv-versioned %x\ns-settings %x\nversion-id %s\n",
		versionedResult().Append(nil), a.Append(nil), current.append(nil), appendVersionRow(nil, a.Version), span.append(nil), sampleTarget)
	return out.String() + indexEncodings() + manyEncodings() + encryptionEncodings()
}

func TestVersionedMessagesComeBackFromTheirEncodings(t *testing.T) {
	if got, err := DecodeResult(versionedResult().Append(nil)); err != nil || !reflect.DeepEqual(got, versionedResult()) {
		t.Errorf("result %+v, %v", got, err)
	}
	if got, err := DecodeAnswer(versionedAnswer().Append(nil)); err != nil || !reflect.DeepEqual(got, versionedAnswer()) {
		t.Errorf("answer %+v, %v", got, err)
	}
	for _, q := range versionQueries() {
		if got, err := DecodeQuery(q.Append(nil)); err != nil || !reflect.DeepEqual(got, q) {
			t.Errorf("query %+v, %v; want %+v", got, err, q)
		}
	}
}

func TestInvalidVersioningCommandsAreRefused(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	setLock := func(c LockConfig) *Command {
		return &Command{Op: OpConfigure, Setting: SetLock, Settings: BucketSettings{Lock: c}}
	}
	expire := func(e ...Expiration) *Command {
		return &Command{Op: OpExpire, LifecycleID: testID('L', 1), Expirations: e}
	}
	for name, c := range map[string]*Command{
		"no target":          {Op: OpDeleteVersion, Key: "k"},
		"too many tags":      {Op: OpSetTags, Key: "k", Tags: make([]Pair, MaxObjectTags+1)},
		"long tag":           {Op: OpPut, Key: "k", Version: &Version{ID: testID('V', 1), Tags: []Pair{{strings.Repeat("é", MaxTagKey+1), ""}}}},
		"mode without date":  {Op: OpSetRetention, Key: "k", Lock: Lock{Retention: Retention{Mode: Compliance}}},
		"versioning off":     {Op: OpConfigure, Setting: SetVersioning},
		"negative quota":     {Op: OpConfigure, Setting: SetQuota, Settings: BucketSettings{QuotaBytes: -1}},
		"large rules":        {Op: OpConfigure, Setting: SetLifecycle, Settings: BucketSettings{Lifecycle: make([]byte, MaxLifecycle+1)}},
		"days and years":     setLock(LockConfig{true, Governance, 1, 1}),
		"no period":          setLock(LockConfig{true, Governance, 0, 0}),
		"too many years":     setLock(LockConfig{true, Governance, 0, MaxRetentionYears + 1}),
		"no expirations":     expire(),
		"keeps too many":     expire(Expiration{Kind: ExpireNoncurrent, Key: "k", KeepNewer: MaxKeptNewer + 1}),
		"expiry without key": expire(Expiration{Kind: ExpireCurrent}),
	} {
		if r := g.do(c); r.Code != 1+uint8(oerr.InvalidArgument) {
			t.Errorf("%s: got code %d (%s), want InvalidArgument", name, r.Code, r.Detail)
		}
	}
}

func TestAnUnknownSettingOrExpiryStopsTheReplica(t *testing.T) {
	for _, c := range []*Command{
		{Op: OpConfigure, Setting: EnableLock + 1},
		{Op: OpExpire, Expirations: []Expiration{{Kind: ExpireUpload + 1}}},
		{Op: OpSetRetention, Lock: Lock{Retention: Retention{Mode: Compliance + 1}}},
	} {
		expectStop(t, c.Append(nil))
	}
}
