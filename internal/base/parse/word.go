package parse

import (
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// Func parses one value.
type Func[T any] func(text string) (T, error)

// Trim removes surrounding whitespace, byte order marks and zero-width spaces.
func Trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}

// Name reads an identifier, such as a bucket name. It keeps the letter case.
func Name(text string) (string, error) {
	name := Trim(text)
	if name == "" && text != "" {
		return "", fmt.Errorf("invalid name %q: it contains only whitespace", text)
	}
	return name, nil
}

// Verbatim reads text in which every character counts, such as a key prefix.
func Verbatim(text string) (string, error) { return text, nil }

// Secret returns text unchanged. It refuses surrounding whitespace, because trimming would alter the secret.
func Secret(text string) (string, error) {
	if Trim(text) != text {
		return "", errors.New("the secret starts or ends with whitespace or an invisible character, such as a Windows line ending; remove it")
	}
	return text, nil
}

// IsAuto reports whether text is the word "auto".
func IsAuto(text string) bool { return strings.EqualFold(Trim(text), "auto") }

// OrAuto extends read with the word "auto", which stands for the given value.
func OrAuto[T any](auto T, read Func[T]) Func[T] {
	return func(text string) (T, error) {
		if IsAuto(text) {
			return auto, nil
		}
		v, err := read(text)
		if err != nil {
			err = fmt.Errorf("%w, or auto", err)
		}
		return v, err
	}
}

// Switch reads on or off, or one of their synonyms, in any letter case.
func Switch(text string) (bool, error) {
	switch strings.ToLower(Trim(text)) {
	case "on", "true", "t", "yes", "y", "1", "enable", "enabled":
		return true, nil
	case "off", "false", "f", "no", "n", "0", "disable", "disabled":
		return false, nil
	}
	return false, fmt.Errorf("invalid value %q: use on or off", text)
}

// FormatSwitch returns "on" or "off".
func FormatSwitch(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// Choice reads one of the given lower-case words in any letter case. The words "on" and "off" have the synonyms of
// Switch, and "warn" may be written "warning". In a choice between only "auto" and "off", "on" means "auto".
func Choice(words ...string) Func[string] {
	return func(text string) (string, error) {
		word := strings.ToLower(Trim(text))
		if on, err := Switch(word); err == nil {
			word = FormatSwitch(on)
		} else if word == "warning" {
			word = "warn"
		}
		if word == "on" && slices.Equal(words, []string{"auto", "off"}) {
			word = "auto"
		}
		if !slices.Contains(words, word) {
			return "", &ChoiceError{text, words}
		}
		return word, nil
	}
}

// ChoiceError refuses a text that is none of a few words.
type ChoiceError struct {
	Text  string
	Words []string
}

func (e *ChoiceError) Error() string {
	return fmt.Sprintf("invalid value %q: use one of %s", e.Text, strings.Join(e.Words, ", "))
}

// List reads items separated by commas or line breaks, and skips empty ones. An item may be quoted as in CSV.
func List[T any](read Func[T]) Func[[]T] {
	return func(text string) ([]T, error) {
		r := csv.NewReader(strings.NewReader(Trim(text)))
		r.FieldsPerRecord, r.TrimLeadingSpace = -1, true
		lines, err := r.ReadAll()
		if err != nil {
			return nil, fmt.Errorf("invalid list: %w", err)
		}
		var items []T
		for _, field := range slices.Concat(lines...) {
			if field = Trim(field); field == "" {
				continue
			}
			item, err := read(field)
			if err != nil {
				return nil, err
			}
			items = append(items, item)
		}
		if len(items) == 0 && text != "" {
			return nil, fmt.Errorf("invalid list %q: it has no items", text)
		}
		return items, nil
	}
}

// Joined is List for callers that keep a list as one comma-separated string.
func Joined(read Func[string]) Func[string] {
	return func(text string) (string, error) {
		items, err := List(read)(text)
		for err == nil && strings.Contains(text, `"`) { // the result has no quotes, so a quoted comma separates too
			text = strings.Join(items, ",")
			items, err = List(read)(text)
		}
		return strings.Join(items, ","), err
	}
}
