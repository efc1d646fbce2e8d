package buckets

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
	"objstore/metadata"
)

// ruleField ties a field of the form to a part of a rule.
type ruleField struct {
	name, label string
	text        string // of the present value
	set         func(text string) error
}

// optional returns the field of an element that an empty field leaves out.
func optional[T any](name, label string, value **T, format func(T) string, read parse.Func[T]) ruleField {
	f := ruleField{name: name, label: label, set: func(text string) error {
		*value = nil
		if text == "" {
			return nil
		}
		parsed, err := read(text)
		*value = &parsed
		return err
	}}
	if *value != nil {
		f.text = format(**value)
	}
	return f
}

func required[T any](name, label string, value *T, format func(T) string, read parse.Func[T]) ruleField {
	return ruleField{name, label, format(*value), func(text string) (err error) {
		*value, err = read(text)
		return err
	}}
}

func tagFields() []lifecycle.Tag {
	names := make([]lifecycle.Tag, metadata.MaxObjectTags)
	for i := range names {
		names[i] = lifecycle.Tag{Key: fmt.Sprint("tag-key-", i), Value: fmt.Sprint("tag-value-", i)}
	}
	return names
}

// bindRule returns the fields that change r. Those of the tags change the returned rows instead.
func bindRule(r *lifecycle.Rule) (fields []ruleField, rows []lifecycle.Tag) {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	fields = []ruleField{
		required("rule", "Name", &r.ID, ui.Visible, func(text string) (string, error) { return parseText(strings.TrimSpace(text)) }),
		required("enabled", "Enabled", &r.Enabled, formatCheckbox, parseCheckbox),
		optional("prefix", "Prefix", &r.Prefix, ui.Visible, parseText),
		optional("larger", "Larger than", &r.LargerThan, quotaText, parse.Size),
		optional("smaller", "Smaller than", &r.SmallerThan, quotaText, parse.Size),
		optional("days", "Delete objects after", &r.Days, number, parseDays),
		optional("date", "Date", &r.Date, formatDate, parseDate),
		optional("markers", "Delete markers", &r.ExpiredMarker, formatCheckbox, parseCheckbox),
		optional("old-days", "Delete old versions after", &r.NoncurrentDays, number, parseDays),
		optional("keep", "Old versions to keep", &r.KeepNewer, number, parse.Int[int64]),
		optional("abort-days", "Abort unfinished uploads after", &r.AbortDays, number, parseDays),
	}
	rows = make([]lifecycle.Tag, max(metadata.MaxObjectTags, len(r.Tags)))
	copy(rows, r.Tags)
	for i, name := range tagFields() {
		fields = append(fields, required(name.Key, "Tag", &rows[i].Key, ui.Visible, parseText),
			required(name.Value, "Tag value", &rows[i].Value, ui.Visible, parseText))
	}
	return fields, rows
}

// formWords puts the server's refusal of a rule into the words of the form.
var formWords = strings.NewReplacer(
	"Expiration takes only one of Days, Date and ExpiredObjectDeleteMarker.",
	`Use only one of "Delete objects after", "Or from this date on" and "Remove delete markers". The first two also remove the markers.`,
	"ExpiredObjectDeleteMarker", `"Remove delete markers"`,
	"AbortIncompleteMultipartUpload", `"Abort unfinished uploads after"`,
	"cannot be specified with Tags or Object Size.", "cannot be limited to a size or tags. Put it into a rule of its own.",
	"'NewerNoncurrentVersions'", `"Old versions to keep"`,
	"'ObjectSizeGreaterThan'", `"Larger than"`,
	"'ObjectSizeLessThan'", `"Smaller than"`,
	"ID length should not exceed allowed limit of", "The length of the name must be at most",
	"Duplicate Tag Keys are not allowed.", "Each tag may appear only once.",
)

// ruleFields returns the form that shows a rule.
func ruleFields(r *lifecycle.Rule) url.Values {
	form := url.Values{}
	fields, _ := bindRule(r)
	for _, f := range fields {
		form.Set(f.name, f.text)
	}
	return form
}

// editRule applies only the fields whose text the user changed. The rest of the rule stays exactly
// as its client wrote it, even where a form cannot show that: a line break in a prefix, an empty
// element, or an explicit false. Tools such as Terraform would see those as changes.
func editRule(r lifecycle.Rule, form url.Values) (lifecycle.Rule, error) {
	fields, rows := bindRule(&r)
	for _, f := range fields {
		if text := form.Get(f.name); text != f.text {
			if err := f.set(text); err != nil {
				return r, ui.Invalid("%s: %v.", f.label, err)
			}
		}
	}
	if r.ID == "" {
		return r, ui.Invalid("The rule needs a name.")
	}
	r.Tags = nil
	for _, tag := range rows {
		if tag != (lifecycle.Tag{}) {
			r.Tags = append(r.Tags, tag)
		}
	}
	switch n := len(conditions(&r.Filter)); {
	case n > 1:
		r.Form = lifecycle.InAnd
	case n == 1 && r.Form == lifecycle.InRule && (r.Prefix == nil || *r.Prefix == ""):
		r.Form, r.Prefix = lifecycle.InFilter, nil
	}
	return r, nil
}

// parseText keeps spaces, because a prefix without them would match other keys.
func parseText(text string) (string, error) {
	if ui.Visible(text) != text || strings.ContainsAny(text, "\ufffe\uffff") {
		return "", fmt.Errorf("%.64q has an invisible character; type it again", text)
	}
	return text, nil
}

// parseDays reads "30", "30d" or "30 days".
func parseDays(text string) (int64, error) {
	text = strings.ToLower(parse.Trim(text))
	unit := strings.TrimLeft(text, "0123456789 ")
	days, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(text, unit)), 10, 32)
	if err != nil || days < 1 || !strings.HasPrefix("days", unit) {
		return 0, errors.New("enter a whole number of days from 1, such as 30, or nothing")
	}
	return days, nil
}

func formatDate(t time.Time) string { return t.UTC().Format(time.DateOnly) }

func parseDate(text string) (time.Time, error) {
	date, err := time.Parse("2006-1-2", parse.Trim(text))
	if err != nil || date.Year() < 1 {
		return date, errors.New("enter year, month and day, such as 2030-01-31, or nothing")
	}
	return date, nil
}

func formatCheckbox(checked bool) string {
	if checked {
		return "on"
	}
	return ""
}

func parseCheckbox(text string) (bool, error) { return text == "on", nil }
