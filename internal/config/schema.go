package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// field declares one key of a section: its name, its documentation, and how its value is decoded into
// a destination. The value that the destination has when the field is created is the default.
type field struct {
	name          string
	kind          string // the type, as documented
	limits        string // the range or the allowed values, as documented
	defaultText   string // the default, as documented; empty if there is none
	requiredValue string // for a required key, the destination's value when the field was created
	doc           string
	required      bool
	// mayBeEmpty allows the key without a value, which means an empty list.
	mayBeEmpty bool
	inner      func() []field     // of a section, a table or a list of sections
	checkName  func(string) error // of a table's entries
	set        func(d *decoder, path string, n *yaml.Node)
}

// requiredKey marks a key as required.
func requiredKey(f field) field {
	f.required = true
	f.requiredValue, f.defaultText = f.defaultText, ""
	return f
}

func section(name, doc string, inner []field) field {
	return field{
		name: name, kind: "section", doc: doc,
		inner: func() []field { return inner },
		set:   func(d *decoder, path string, n *yaml.Node) { d.section(path, n, inner) },
	}
}

// table declares a section whose keys are names that the operator chooses. entry returns the fields of
// one named entry, and a function to call after they are decoded.
func table(name, kind, doc string, check func(string) error, entry func(name string) ([]field, func())) field {
	return field{
		name: name, kind: kind, doc: doc, checkName: check,
		inner: func() []field { fields, _ := entry(""); return fields },
		set: func(d *decoder, path string, n *yaml.Node) {
			d.mapping(path, n, strings.ToLower, func(k, v *yaml.Node) {
				if err := check(k.Value); err != nil {
					d.reject(k, path, err.Error(), "choose another name")
					return
				}
				fields, done := entry(k.Value)
				d.section(path+"."+k.Value, v, fields)
				done()
			})
		},
	}
}

// list declares a sequence of sections. entry is called for each of them, as in table.
func list(name, kind, doc string, most int, entry func() ([]field, func())) field {
	return field{
		name: name, kind: kind, limits: fmt.Sprintf("at most %d", most), doc: doc,
		inner: func() []field { fields, _ := entry(); return fields },
		set: func(d *decoder, path string, n *yaml.Node) {
			if isNullNode(n) || (n.Kind == yaml.MappingNode && len(n.Content) > 0) {
				n = oneOrList(n)
			}
			if !d.isKind(path, n, yaml.SequenceNode, "a list", "write it as [{…}, {…}] or as lines that begin with a dash") {
				return
			}
			if len(n.Content) > most {
				d.reject(n, path, fmt.Sprintf("has %d entries", len(n.Content)), fmt.Sprintf("keep at most %d", most))
				return
			}
			for i, item := range n.Content {
				at := fmt.Sprintf("%s.%d", path, i)
				d.src.positions[at] = pos{item.Line, item.Column}
				fields, done := entry()
				d.section(at, item, fields)
				done()
			}
		},
	}
}

// withUnits suggests up to two units with which a bare number is in range.
func withUnits(number string, least, most time.Duration) string {
	var fit []string
	for _, unit := range []string{"s", "ms", "m", "h", "d"} {
		if v, ok := parseDuration(number + unit); ok && v >= least && v <= most && len(fit) < 2 {
			fit = append(fit, number+unit)
		}
	}
	if len(fit) == 0 {
		return "a number with a unit"
	}
	return strings.Join(fit, " or ")
}

func duration(name string, dst *time.Duration, least, most time.Duration, doc string) field {
	limits := fmt.Sprintf("%s to %s", formatDuration(least), formatDuration(most))
	return field{
		name: name, kind: "duration", limits: limits, defaultText: formatDuration(*dst), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			v, ok := parseDuration(text)
			switch _, bare := strconv.ParseFloat(text, 64); {
			case bare == nil && !ok:
				d.reject(n, path, fmt.Sprintf("%s has no unit", text), fmt.Sprintf("write %s; the range is %s", withUnits(text, least, most), limits))
			case !ok:
				d.reject(n, path, durationFault(text), "write a number with a unit: ms, s, m, h or d, such as 500ms, 15s or 1h30m; the range is "+limits)
			case v < least || v > most:
				d.reject(n, path, fmt.Sprintf("%s is out of range", formatDuration(v)), "choose from "+limits)
			default:
				*dst = v
			}
		},
	}
}

// formatDuration formats a duration without trailing zero units: 1h, not 1h0m0s.
func formatDuration(v time.Duration) string {
	s := v.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

func integer(name string, dst *int, least, most int, doc string) field {
	limits := fmt.Sprintf("%d to %d", least, most)
	f := field{
		name: name, kind: "integer", limits: limits, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			v, ok := parseInt(text)
			switch {
			case !ok:
				d.reject(n, path, "is not a whole number", "write digits only, without separators or a unit; the range is "+limits)
			case v < least || v > most:
				d.reject(n, path, fmt.Sprintf("%d is out of range", v), "choose from "+limits)
			default:
				*dst = v
			}
		},
	}
	if *dst != 0 || least <= 0 {
		f.defaultText = strconv.Itoa(*dst)
	}
	return f
}

func port(dst *int, doc string) field { return integer("port", dst, 1, 65535, doc) }

func fraction(name string, dst *float64, least, most float64, doc string) field {
	limits := fmt.Sprintf("%g to %g", least, most)
	return field{
		name: name, kind: "number", limits: limits, defaultText: fmt.Sprint(*dst), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			v, ok := parseFraction(text)
			switch {
			case !ok:
				d.reject(n, path, "is not a number", "write a fraction with a decimal point, such as 0.5, or 50%; the range is "+limits)
			case !(v >= least && v <= most): // so that "nan" is refused as well
				d.reject(n, path, text+" is out of range", "choose from "+limits)
			default:
				*dst = v
			}
		},
	}
}

func boolean(name string, dst *bool, doc string) field {
	return field{
		name: name, kind: "boolean", limits: "true, false", defaultText: strconv.FormatBool(*dst), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			v, ok := parseBool(text)
			if !ok {
				d.reject(n, path, "is neither true nor false", "write true or false")
				return
			}
			*dst = v
		},
	}
}

// enum declares a key whose value is one of allowed. refused maps likely mistakes to an explanation
// for the error message.
func enum[T ~string](name string, dst *T, allowed []T, refused map[T]string, doc string) field {
	limits := joinWords(allowed)
	return field{
		name: name, kind: "word", limits: limits, defaultText: string(*dst), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			if w, ok := matchWord(text, allowed); ok {
				*dst = w
				return
			}
			if w := rewrittenWord(text); slices.Contains(allowed, T(w)) {
				d.reject(n, path, fmt.Sprintf("is %s: a YAML 1.1 tool, such as Ansible, turns a bare %s into %s", text, w, strings.ToLower(text)),
					fmt.Sprintf("write %q in quotes, also in the source of this file, or choose from %s", w, limits))
				return
			}
			if why, ok := refused[T(strings.ToLower(text))]; ok {
				d.reject(n, path, fmt.Sprintf("%q %s", text, why), "choose from "+limits)
				return
			}
			advice := "choose from " + limits
			if near := closestSpelling(text, wordsOf(allowed)); near != "" {
				advice = fmt.Sprintf("did you mean %q? Valid values are %s", near, limits)
			}
			d.reject(n, path, fmt.Sprintf("%q is not a valid value", text), advice)
		},
	}
}

func joinWords[T ~string](ws []T) string { return strings.Join(wordsOf(ws), ", ") }

func wordsOf[T ~string](ws []T) []string {
	out := make([]string, 0, len(ws))
	for _, w := range ws {
		out = append(out, string(w))
	}
	return out
}
