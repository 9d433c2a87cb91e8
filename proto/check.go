package proto

// Check returns an error if a record's value cannot be decoded. Values of unknown kinds are accepted.
func Check(key Key, value []byte) error {
	var err error
	switch {
	case key.Kind == KindSession:
		_, err = DecodeSession(value)
	case key.Kind == KindDocument:
		_, err = DecodeDocument(value)
	case key.Kind == KindValue:
		_, err = DecodeValue(value)
	case key.Kind == KindOperation:
		_, err = DecodeOperation(value)
	case key.Kind == KindUser:
		_, err = DecodeUser(value)
	case key.Kind == KindPurges:
		_, err = DecodePurgeRecord(value)
	case key.Kind == KindOrigin:
		_, err = DecodeChangeRecord(value)
	case key == TenantLogKey(key.Tenant):
		_, err = DecodeTenantLog(value)
	case key.Kind == KindTenant:
		_, err = DecodeTenantShard(value)
	case key == NodeIndexKey(key.Tenant):
		_, err = DecodeNodeIndex(value)
	}
	return err
}
