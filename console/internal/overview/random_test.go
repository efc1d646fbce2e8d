package overview

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/console/internal/rdma"
	"objstore/console/internal/ui"
)

// fill sets v to a random value. Many parts stay zero, and IDs may refer to nothing.
func fill(random *rand.Rand, v reflect.Value) {
	words := []string{"alive", "dead", "unknown", "active", "full", "removed", "missing", "drain", "2+2", "1+0", "rdma", "peer", "serving", "off", "ended", "require"}
	switch {
	case !v.CanSet() || random.IntN(4) == 0:
	case v.CanInt():
		v.SetInt(random.Int64N(5))
	case v.CanUint():
		v.SetUint(random.Uint64N(5))
	case v.CanFloat():
		v.SetFloat(random.ExpFloat64())
	case v.Kind() == reflect.Bool:
		v.SetBool(random.IntN(2) == 0)
	case v.Kind() == reflect.String:
		v.SetString(words[random.IntN(len(words))])
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(random, v.Elem())
	case v.Kind() == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(random, key)
		fill(random, value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Kind() == reflect.Slice:
		n := random.IntN(5)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fill(random, v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(random, v.Field(i))
		}
	}
}

// randomAPI answers with a healthy cluster of which some parts are replaced.
func randomAPI(random *rand.Rand) (*adminAPI, *admin.Info) {
	info := testInfo(1+random.IntN(4), 1)
	traffic := &admin.Traffic{}
	rebalance := &admin.Rebalance{}
	if random.IntN(2) == 0 {
		turnOnRDMA(info)
	}
	for i := range reflect.TypeFor[admin.Info]().NumField() {
		field := reflect.ValueOf(info).Elem().Field(i)
		if random.IntN(4) == 0 {
			field.SetZero()
			fill(random, field)
		}
	}
	fill(random, reflect.ValueOf(traffic).Elem())
	fill(random, reflect.ValueOf(rebalance).Elem())
	for i := range traffic.Samples {
		traffic.Samples[i].Time = time.Unix(1e9+2*int64(i), 0)
	}
	api := &adminAPI{answers: map[string]any{"/v1/info": info, "/v1/traffic": traffic, "/v1/rebalance": rebalance}}
	switch random.IntN(6) {
	case 0:
		api.answers["/v1/traffic"] = http.StatusServiceUnavailable
	case 1:
		api.denied = "admin:GetTraffic"
	}
	return api, info
}

//test:race-soak
func TestBothPagesRenderAnyAnswersAndAgree(t *testing.T) {
	site, err := ui.NewSite(Section(), rdma.Section())
	if err != nil {
		t.Fatal(err)
	}
	garbage := regexp.MustCompile(`NaN|Inf\b|%!|ZgotmplZ|<nil>|&lt;nil|value="-`)
	tileTone := regexp.MustCompile(`(?s)id="tile-rdma".*?<strong class="(\w*)"`)
	for seed := range uint64(150) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			api, info := randomAPI(rand.New(rand.NewPCG(seed, 0)))
			render := func(s ui.Section) string {
				w := httptest.NewRecorder()
				if err := s.Routes[0].Handle(api.call(t, w, site, s)); err != nil {
					t.Fatal(err)
				}
				page := w.Body.String()
				if at := garbage.FindStringIndex(page); at != nil {
					t.Errorf("%s contains %.130s", s.Name, page[max(0, at[0]-60):])
				}
				return page
			}
			overview, details := render(Section()), render(rdma.Section())
			if api.denied != "" && slices.ContainsFunc(api.asked, func(uri string) bool { return strings.HasPrefix(uri, "/v1/traffic") }) {
				t.Errorf("a viewer without %s asked for %v", api.denied, api.asked)
			}
			has := func(tone string) bool { return strings.Contains(details, "card verdict "+tone) }
			tone := tileTone.FindStringSubmatch(overview)[1]
			if (tone == bad) != has(bad) || (tone == bad || tone == warning) != (has(bad) || has(warning)) || (tone == good && (!has(good) || has(unknown))) {
				t.Errorf("the tile is %q, but the RDMA page says %q", tone, regexp.MustCompile(`card verdict \w+`).FindAllString(details, -1))
			}
			if strings.Contains(overview, ">Full</strong>") && info.Protection.State != admin.ProtectionFull {
				t.Errorf("the protection is full with %#v", info.Protection)
			}
		})
	}
}
