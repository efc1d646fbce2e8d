package policy

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

const curlyQuotes = "“”„‘’‚"

// variableLike matches what was meant as a variable, such as ${aws:username} or {aws:username}.
var variableLike = regexp.MustCompile(`(?i)[{($] ?((?:aws|s3|objstore):[\w/-]*\w)`)

// invisible reports whether a character shows as a space or not at all.
func invisible(r rune) bool {
	return unicode.In(r, unicode.White_Space, unicode.Cc, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point)
}

func describeRune(r rune) string {
	switch {
	case r == ' ':
		return "a space"
	case r == '\u00A0' || r == '\u202F':
		return fmt.Sprintf("a no-break space (%U)", r)
	case r == '\u200B':
		return fmt.Sprintf("a zero-width space (%U)", r)
	case invisible(r):
		return fmt.Sprintf("an invisible character (%U)", r)
	case strings.ContainsRune(curlyQuotes, r):
		return fmt.Sprintf("the curly quote %c (%[1]U)", r)
	}
	return fmt.Sprintf("the character %q (%[1]U)", r)
}

// strayCharacter finds a character that the author cannot see. Inside a text, a plain space is
// normal, and so are the spaces and joiners of other scripts next to their letters.
func strayCharacter(text string) problem {
	runes := []rune(text)
	otherScript := func(r rune) bool { return r > unicode.MaxLatin1 && !invisible(r) }
	for i, r := range runes {
		switch {
		case !invisible(r):
		case i == 0:
			return problemf(Slip, "starts with %s; remove it", describeRune(r))
		case i == len(runes)-1:
			return problemf(Slip, "ends with %s; remove it", describeRune(r))
		case r != ' ' && !otherScript(runes[i-1]) && !otherScript(runes[i+1]):
			return problemf(Slip, "contains %s; remove it, or match it with a wildcard", describeRune(r))
		}
	}
	return problem{}
}

// inertVariable finds a variable that was parsed as plain text.
func inertVariable(text string, p pattern) problem {
	switch m := variableLike.FindStringSubmatch(p.literals()); {
	case m == nil || strings.Contains(text, "${$}"):
		return problem{}
	case strings.Contains(p.literals(), "${"):
		return problemf(Slip, `has a variable, which is plain text in this policy; set "Version": %q`, version2012)
	default:
		return problemf(Slip, "has a variable in the wrong form; write ${%.80s}", m[1])
	}
}
