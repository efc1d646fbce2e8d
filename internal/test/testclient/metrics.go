package testclient

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// Fetch returns a page that needs no signature. Any status but 200 is an error.
func Fetch(client *http.Client, url string) (string, error) {
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }() // ReadAll reports any failure
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: status %d: %.300s", url, resp.StatusCode, body)
	}
	return string(body), err
}

// Metrics maps each series to its value. A key is written as in Prometheus's text format, such as
// name{op="get",transport="tcp"}.
type Metrics map[string]float64

// Scrape returns the metrics of the node with this admin URL.
func Scrape(client *http.Client, adminURL string) (Metrics, error) {
	text, err := Fetch(client, adminURL+"/metrics")
	if err != nil {
		return nil, err
	}
	return ParseMetrics(text)
}

// ParseMetrics reads Prometheus's text format.
func ParseMetrics(text string) (Metrics, error) {
	metrics := Metrics{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		series, number, ok := strings.CutLast(line, " ")
		if strings.HasPrefix(line, "#") || !ok {
			continue
		}
		value, err := strconv.ParseFloat(number, 64)
		if err != nil {
			return nil, fmt.Errorf("metrics: read %q: %w", line, err)
		}
		metrics[series] = value
	}
	return metrics, nil
}

// Sum returns one series if given its key, or the sum of a metric's series if given its name. Only
// series count that have all the labels, each in the form name="value". Without any, the sum is 0.
func (m Metrics) Sum(series string, labels ...string) (sum float64) {
	for _, key := range slices.Sorted(maps.Keys(m)) { // a fixed order rounds equal values equally
		name, _, _ := strings.Cut(key, "{")
		lacks := func(label string) bool { return !strings.Contains(key[len(name):], label) }
		if (key == series || name == series) && !slices.ContainsFunc(labels, lacks) {
			sum += m[key]
		}
	}
	return sum
}
