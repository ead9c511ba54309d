package api

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// schemas makes JSON schemas of Go types, as encoding/json writes them. Each struct with
// a name is described once.
type schemas struct {
	all   object
	names map[reflect.Type]string
}

func newSchemas() *schemas { return &schemas{all: object{}, names: map[reflect.Type]string{}} }

var (
	timeType     = reflect.TypeFor[time.Time]()
	rawType      = reflect.TypeFor[json.RawMessage]()
	triType      = reflect.TypeFor[haven.Tri]()
	evidenceType = reflect.TypeFor[haven.Evidence]()
	textType     = reflect.TypeFor[encoding.TextMarshaler]()
)

// of describes the type of a value.
func (s *schemas) of(v any) object { return s.typ(reflect.TypeOf(v)) }

func (s *schemas) typ(t reflect.Type) object {
	switch t {
	case nil, rawType:
		return object{}
	case timeType:
		return object{"type": "string", "format": "date-time"}
	case triType:
		return object{"type": "string", "enum": []string{haven.Yes.String(), haven.No.String(), haven.Unknown.String()}}
	}
	if t.Implements(textType) {
		return object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return s.typ(t.Elem())
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return object{"type": "integer"}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return object{"type": "integer", "minimum": 0}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": s.typ(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": s.typ(t.Elem())}
	case reflect.Struct:
		return object{"$ref": "#/components/schemas/" + s.named(t)}
	default: // an interface: anything
		return object{}
	}
}

// named registers the schema of a struct type, and returns its component name.
func (s *schemas) named(t reflect.Type) string {
	if name, known := s.names[t]; known {
		return name
	}
	name := publishedName(t)
	if _, taken := s.all[name]; taken || name == "" { // Another package has a type of this name.
		name = strings.ToUpper(t.PkgPath()[strings.LastIndexByte(t.PkgPath(), '/')+1:]) + name
	}
	s.names[t] = name
	s.all[name] = nil // Reserve the name, since the type may be recursive.
	properties, required := object{}, []string{}
	s.fields(t, properties, &required)
	if t == evidenceType { // Its MarshalJSON adds age_ms.
		properties["age_ms"], required = object{"type": "integer"}, append(required, "age_ms")
	}
	s.all[name] = object{"type": "object", "properties": properties, "required": required}
	return name
}

// publishedName returns a type's name in the OpenAPI description. Generated clients use that name, so it stays
// when the Go type is renamed.
func publishedName(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[client.DeviceStatus]():
		return "DeviceWord"
	case reflect.TypeFor[client.VMOverride]():
		return "VMWish"
	}
	return t.Name()
}

// fields describes the fields of a struct, and those of the structs that it embeds.
func (s *schemas) fields(t reflect.Type, properties object, required *[]string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			s.fields(f.Type, properties, required)
			continue
		case !f.IsExported() || name == "-":
			continue
		case name == "":
			name = f.Name
		}
		properties[name] = s.typ(f.Type)
		if !strings.Contains(options, "omit") {
			*required = append(*required, name)
		}
	}
}
