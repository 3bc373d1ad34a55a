using Flotilla.Data;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>A tree with a defect: it does not store the key "dropped".</summary>
internal sealed class FaultyStore : IRecordStore
{
    private readonly BTree _tree = new();

    public long Count => _tree.Count;

    public long Bytes => _tree.Bytes;

    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        if (!key.SequenceEqual("dropped"u8))
        {
            _tree.Put(key, value, version, expiresAtMs);
        }
    }

    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs) =>
        Put(key, value.Span, version, expiresAtMs);

    public bool Remove(ReadOnlySpan<byte> key) => _tree.Remove(key);

    public IRecordView Snapshot() => _tree.Snapshot();

    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => _tree.TryGet(key, out record);

    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => _tree.Visit(from, ref visitor);

    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => _tree.VisitPrefix(prefix, from, ref visitor);
}
