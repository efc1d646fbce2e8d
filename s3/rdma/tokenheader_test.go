package rdma

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
)

func descriptorHeaders(token, size, address string) http.Header {
	return http.Header{HeaderDescriptor: {token}, HeaderDescriptorSize: {size}, HeaderDescriptorAddress: {address}}
}

func TestADescriptorsCompanionsMustRepeatItInDecimal(t *testing.T) {
	want := Token{Kind: DC, Addr: 4096, Size: 16, RKey: 7, DCT: 1}
	good := func() http.Header { return descriptorHeaders(want.String(), "16", "4096") }
	if got, err := ReadToken(good()); got != want || err != nil {
		t.Errorf("read %+v, %v", got, err)
	}
	for name, wrong := range map[string][][]string{
		HeaderDescriptorSize:    {nil, {""}, {"15"}, {"17"}, {"+16"}, {"0x10"}, {"10"}, {"16", "16"}, {"4294967312"}},
		HeaderDescriptorAddress: {nil, {""}, {"4097"}, {"1000"}, {"4_096"}, {"4096", "4096"}, {"18446744073709555712"}},
	} {
		for _, values := range wrong {
			h := good()
			h[name] = values
			if got, err := ReadToken(h); got != (Token{}) || err == nil || !strings.Contains(err.Error(), strings.ToLower(name)) {
				t.Errorf("%s: %q: read %+v, %v", name, values, got, err)
			}
		}
	}
}

func FuzzDescriptorHeaders(f *testing.F) {
	f.Add(Token{Kind: DC, Addr: 4096, Size: 16}.String(), "16", "4096")
	f.Add(vector+":00007f1234660000:0000000000200000", "2097152", "139716165238784")
	f.Add(rcVector, "-1", "0x10")
	f.Fuzz(func(t *testing.T, token, size, address string) {
		h := descriptorHeaders(token, size, address)
		if !HasToken(h) || !Requested(h) || !ForeignRequest(h) {
			t.Fatal("the request could be taken for an ordinary one, or be declined with status 200")
		}
		got, err := ReadToken(h)
		if err != nil {
			return
		}
		repeats := func(text string, n uint64) bool {
			return text != "" && strings.TrimLeft(text, "0") == strings.TrimLeft(strconv.FormatUint(n, 10), "0")
		}
		if want, err := ParseToken(token); err != nil || got != want || !repeats(size, uint64(got.Size)) || !repeats(address, got.Addr) {
			t.Fatalf("read %+v", got)
		}
	})
}
