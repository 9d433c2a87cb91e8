package keyspace

import "klatch/proto"

// Kind is the kind of the records that hold a [Value].
const Kind proto.Kind = 'c'

func init() {
	proto.Register(Kind, proto.KindInfo{
		Name:      "value",
		Class:     proto.ClientData,
		Quota:     proto.Quota{Class: proto.CacheQuota, Name: "redis", Setting: "redis.maxmemory"},
		Partition: proto.BulkPartition,
		Decode:    func(_ proto.Key, data []byte) (any, error) { return DecodeValue(data) },
		Restore:   restoreRule{},
		Warning: "the backup is not encrypted and contains Redis keys, which may contain session cookies " +
			"(such as PHPREDIS_SESSION:<cookie>): protect it like a password, or start the nodes with --store.key-file",
	})
}
