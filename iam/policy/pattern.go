package policy

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// pattern is a text with wildcards and policy variables. Literals are kept apart from wildcards, so the value of a
// variable can never act as one.
type pattern []token

type token struct {
	kind       tokenKind
	hasDefault bool
	fold       bool   // a variable's value is put in lower case
	text       string // a literal, or the default of a variable
	key        string // of a variable
}

type tokenKind uint8

const (
	literal  tokenKind = iota
	anyText            // *
	anyRune            // ?
	variable           // ${key} or ${key, 'default'}
)

// syntax says which characters of a pattern are special.
type syntax struct{ wildcards, variables bool }

func parsePattern(text string, syn syntax) (pattern, error) {
	var p pattern
	start := 0 // of the literal that is not in p yet
	for i := 0; i < len(text); {
		var t token
		width := 1
		switch {
		case syn.wildcards && text[i] == '*':
			t.kind = anyText
		case syn.wildcards && text[i] == '?':
			t.kind = anyRune
		case syn.variables && strings.HasPrefix(text[i:], "${"):
			var err error
			if t, width, err = parseVariable(text[i:]); err != nil {
				return nil, err
			}
		default:
			i++
			continue
		}
		if start < i {
			p = append(p, token{text: text[start:i]})
		}
		if t.kind != anyText || len(p) == 0 || p[len(p)-1].kind != anyText {
			p = append(p, t)
		}
		i += width
		start = i
	}
	if start < len(text) {
		p = append(p, token{text: text[start:]})
	}
	return p, nil
}

// Like reports whether s matches a pattern in which * is any text and ? is one character.
func Like(wildcards, s string) bool {
	p, err := parsePattern(wildcards, syntax{wildcards: true})
	return err == nil && match(p, s)
}

// parseVariable parses the variable at the start of text, and returns its length.
func parseVariable(text string) (token, int, error) {
	end := strings.IndexAny(text, ",}")
	if end < 0 {
		return token{}, 0, fmt.Errorf("the variable in %q has no closing brace", text)
	}
	name := strings.TrimSpace(text[len("${"):end])
	if text[end] == '}' && (name == "*" || name == "?" || name == "$") {
		return token{text: name}, end + 1, nil
	}
	key, err := parseKey(name)
	if err != nil {
		return token{}, 0, fmt.Errorf("variable: %w", err)
	}
	if key == KeyRequestObjectTagKeys {
		return token{}, 0, fmt.Errorf("%q has several values, so it cannot be a variable", name)
	}
	t := token{kind: variable, key: key}
	if text[end] == '}' {
		return t, end + 1, nil
	}
	rest, opened := strings.CutPrefix(strings.TrimLeft(text[end+1:], " "), "'")
	t.text, rest, t.hasDefault = strings.Cut(rest, "'")
	rest, closed := strings.CutPrefix(strings.TrimLeft(rest, " "), "}")
	if !opened || !t.hasDefault || !closed {
		return token{}, 0, fmt.Errorf("the default of the variable in %q must have the form ${key, 'default'}", text)
	}
	return t, len(text) - len(rest), nil
}

// fixed reports whether p has neither wildcards nor variables.
func (p pattern) fixed() bool {
	return !slices.ContainsFunc(p, func(t token) bool { return t.kind != literal })
}

func (p pattern) has(kind tokenKind) bool {
	return slices.ContainsFunc(p, func(t token) bool { return t.kind == kind })
}

// head returns a text that every match starts with.
func (p pattern) head() string {
	if len(p) == 0 || p[0].kind != literal {
		return ""
	}
	return p[0].text
}

// literals returns p without its wildcards and variables.
func (p pattern) literals() string {
	var b strings.Builder
	for _, t := range p {
		if t.kind == literal {
			b.WriteString(t.text)
		}
	}
	return b.String()
}

// resolve returns p with literals in place of its variables, using buf if it has any. It returns false if a variable
// has no value and no default: such a pattern matches nothing.
func (p pattern) resolve(e *evaluation, buf pattern) (pattern, bool, error) {
	e.steps -= len(p) / tokensPerStep
	if !p.has(variable) {
		return p, true, nil
	}
	for _, t := range p {
		if t.kind == variable {
			values, err := e.lookup(t.key)
			switch {
			case err != nil:
				return nil, false, err
			case len(values) == 1:
				t.text = values[0]
			case len(values) > 1 || !t.hasDefault:
				return nil, false, nil
			}
			t.kind = literal
			if t.fold {
				t.text = lower(t.text)
			}
		}
		buf = append(buf, t)
	}
	return buf, true, nil
}

// stackTokens is the length up to which a pattern with variables is matched without allocating.
const stackTokens = 8

type text interface{ string | []byte }

// matchIn reports whether p, with the request's variables, matches all of s.
func matchIn[T text](e *evaluation, p pattern, s T) (bool, error) {
	var buf [stackTokens]token
	resolved, ok, err := p.resolve(e, buf[:0])
	if !ok {
		return false, err
	}
	ok = matchWithin(&e.steps, resolved, s)
	return ok, e.checkSteps()
}

// match reports whether p, which has no variables, matches all of s. It is for short texts, and has no limit on steps.
func match[T text](p pattern, s T) bool { return matchWithin(new(math.MaxInt), p, s) }

// matchWithin is match, but subtracts its work from steps and gives up when that is negative. After a mismatch it
// retries only the last *, which is enough, so it takes at most len(s) times the pattern's length in steps.
func matchWithin[T text](steps *int, p pattern, s T) bool {
	star, starEnd := -1, 0 // the last *, and the end of the text that it covers
	for i, at := 0, 0; ; {
		*steps--
		if *steps < 0 {
			return false
		}
		switch {
		case i == len(p):
			if at == len(s) {
				return true
			}
		case p[i].kind == anyText:
			if i == len(p)-1 {
				return true
			}
			star, starEnd = i, at
			i++
			continue
		case p[i].kind == anyRune && at < len(s):
			at += runeLen(s[at:])
			i++
			continue
		case p[i].kind == literal:
			*steps -= len(p[i].text) / bytesPerStep
			if hasPrefix(s[at:], p[i].text) {
				at += len(p[i].text)
				i++
				continue
			}
		}
		if star < 0 || starEnd == len(s) {
			return false
		}
		starEnd += runeLen(s[starEnd:])
		i, at = star+1, starEnd
	}
}

// equalFoldIn reports whether p, which has no wildcards, equals s if case is ignored.
func equalFoldIn(e *evaluation, p pattern, s string) (bool, error) {
	var buf [stackTokens]token
	resolved, ok, err := p.resolve(e, buf[:0])
	if !ok {
		return false, err
	}
	whole := ""
	for _, t := range resolved {
		whole += t.text
		e.steps -= 1 + len(whole)
		if err := e.checkSteps(); err != nil {
			return false, err
		}
	}
	return strings.EqualFold(whole, s), nil
}

func hasPrefix[T text](s T, prefix string) bool {
	return len(s) >= len(prefix) && string(s[:len(prefix)]) == prefix
}

func runeLen[T text](s T) int {
	if s[0] < utf8.RuneSelf {
		return 1
	}
	_, n := utf8.DecodeRuneInString(string(s[:min(len(s), utf8.UTFMax)]))
	return n
}
