package rules

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"

	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

// This file applies the rule in validate.go to Go values, for libraries that store them in their own encoding.

// DecodedSave is a save by a library that hides its reads and keeps all its values in one attribute, as scs does. Each
// value counts as an attribute. Values are compared after decoding, because gob can encode equal maps differently.
type DecodedSave struct {
	Snapshot map[string]any // what the request has loaded, plus its own saved writes
	Own      map[string]any // what it wants to save
	Latest   map[string]any // what is stored
	Version  proto.Version  // of Latest

	Action      bool // see Request.Action
	InTurn      bool // see Request.InTurn
	AfterAction bool // an action has really changed the session since Snapshot

	Response Response
	Conflict Conflict // overrides the tenant's setting
	Lost     error    // if set, why nothing can be saved, such as ErrGone. Latest is then ignored
	Rotates  bool     // the values move to a new ID, or the user changes

	OwnUser, LatestUser string // the users in Own and Latest, if the library names them
}

// ValidateDecoded returns the keys that are to be stored as in save.Own, or deleted if that lacks them. It returns a
// RaceError if nothing is to be stored. It writes and counts nothing, so it can run inside [Request.Change].
func (r Rules) ValidateDecoded(save DecodedSave) (keys []string, _ Result, err error) {
	standIns := standIns{}
	snapshot := &Snapshot{
		Attributes: standIns.attributes(save.Snapshot),
		Reads:      Reads{Unknown: true, ToJSON: standIns.outline},
	}
	own := standIns.attributes(save.Own)
	made := edit{changes: changes{}}
	for key := range snapshot.Attributes.Differences(own) {
		made.changes[key] = change{kind: deleteValue}
		if value, exists := own.Get(key); exists {
			made.changes[key] = change{value: &value}
		}
	}
	record := &proto.Session{Changed: save.Version, User: save.LatestUser, Attributes: standIns.attributes(save.Latest)}
	if save.AfterAction {
		record.ActionChange = save.Version
	}
	records := Chain{{Value: NewRevision(proto.Key{}, record)}}
	req := Proposal{View: NewView(records[0])}
	req.View.edit = made
	req.Request = Request{Snapshot: snapshot, Response: save.Response, Conflict: save.Conflict}
	req.Action, req.InTurn = save.Action, save.InTurn

	var v Verdict
	switch {
	case save.Lost != nil:
		err = save.Lost
	case save.Rotates:
		req.User = save.OwnUser
		req.Unbind = save.OwnUser == "" && save.LatestUser != ""
		v, err = r.validateTransition(&Transition{Proposal: req}, made, records, record, false)
	default:
		v, err = r.validateSave(&req, made, records)
	}
	return slices.Collect(maps.Keys(v.edit.changes)), v.Result, r.Lose(&req, err)
}

// ChangesReally reports whether the values of such a library differ by more than the time and independent attributes.
func (r Rules) ChangesReally(before, after map[string]any) bool {
	standIns := standIns{}
	old, next := standIns.attributes(before), standIns.attributes(after)
	stamps := stamps{now: r.Now, toJSON: standIns.outline}
	for key := range old.Differences(next) {
		independent := r.Settings.IsIndependent(key, Libraries{Framework: races.GoAdapter})
		if !independent && stamps.differReally(key, old, next) {
			return true
		}
	}
	return false
}

// standIns has the distinct values of each key, of which a save has at most three. An attribute stands in for a value
// with one byte for its index, followed by the key. So two attributes are equal if their values are.
type standIns map[string][]any

func (s standIns) attributes(values map[string]any) proto.Attributes {
	attributes := make(map[string]proto.Attribute, len(values))
	for key, value := range values {
		index := slices.IndexFunc(s[key], func(known any) bool { return reflect.DeepEqual(known, value) })
		if index < 0 {
			index = len(s[key])
			s[key] = append(s[key], value)
		}
		attributes[key] = proto.Attribute{Kind: proto.Opaque, Data: append([]byte{byte(index)}, key...)}
	}
	return proto.Attributes{}.With(attributes, nil)
}

func (s standIns) outline(standIn proto.Attribute) proto.Attribute {
	index, key := standIn.Data[0], standIn.Data[1:]
	return Outline(s[string(key)][index])
}

// Outline returns a Go value as [Reads.ToJSON] needs it. Maps and structs become objects, and a time becomes a string.
// What JSON cannot express becomes a list, so that a change to it is neither a removal nor a stamp. json.Marshal would
// not do: it rejects a map[any]any, and skips some fields.
func Outline(value any) proto.Attribute {
	text, _ := json.Marshal(outline(reflect.ValueOf(value), 0)) // outline returns nothing that can fail
	return jsonValue(text)
}

func outline(value reflect.Value, depth int) any {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	switch kind := value.Kind(); {
	case !value.IsValid():
		return nil
	case kind == reflect.Bool:
		return value.Bool()
	case value.CanInt():
		return value.Int()
	case value.CanUint():
		return value.Uint()
	case value.CanFloat() && math.Abs(value.Float()) <= math.MaxFloat64: // neither NaN nor infinite
		return value.Float()
	case kind == reflect.String && utf8.ValidString(value.String()):
		return value.String()
	case value.Type() == reflect.TypeFor[time.Time]():
		return value.Interface().(time.Time).Format(time.RFC3339Nano)
	case depth > maxRemovalDepth: // a custom decoder may have built a cycle
		return verbatim(value)
	case kind == reflect.Map, kind == reflect.Struct:
		return outlineMembers(value, depth+1)
	case kind == reflect.Slice, kind == reflect.Array:
		items := make([]any, value.Len())
		for i := range items {
			items[i] = outline(value.Index(i), depth+1)
		}
		return items
	}
	return verbatim(value)
}

func outlineMembers(value reflect.Value, depth int) map[string]any {
	members := map[string]any{}
	if value.Kind() == reflect.Map {
		for key, member := range value.Seq2() {
			members[fmt.Sprintf("%T %#[1]v", key.Interface())] = outline(member, depth)
		}
		return members
	}
	for field, member := range value.Fields() {
		if field.IsExported() {
			members[field.Name] = outline(member, depth)
		} else {
			members[field.Name] = verbatim(member) // such as the digits of a big.Int
		}
	}
	return members
}

func verbatim(value reflect.Value) []string { return []string{fmt.Sprintf("%#v", value)} }
