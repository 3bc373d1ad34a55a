using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Descriptors;

/// <summary>The receiver of a transfer: a node that gets a replica or, if <c>Node</c> is null, a shard that gets slots.</summary>
public readonly record struct TransferTarget(string? Node, ShardId Shard)
{
    /// <summary>"node n4" or "shard 5".</summary>
    public override string ToString() => Node is null ? $"shard {Shard}" : $"node {Node}";
}

/// <summary>Records that a shard's leader is sending: a replica to a node, or slots to another shard. For display only.</summary>
/// <param name="To">The receiver.</param>
/// <param name="Bytes">The bytes transferred so far.</param>
/// <param name="BytesTotal">The approximate total, which is at least <paramref name="Bytes"/>.</param>
/// <param name="BytesPerSecond">The rate over the last few seconds.</param>
public readonly record struct TransferProgress(TransferTarget To, long Bytes, long BytesTotal, long BytesPerSecond)
{
    /// <summary>The most transfers in a descriptor.</summary>
    public const int MaxCount = DescriptorCodec.MaxMoves + DescriptorCodec.MaxMembers;

    internal static ReadOnlyMemory<byte> Encode(ImmutableArray<TransferProgress> transfers)
    {
        var field = new EncodedWriter();
        field.Varint((uint)transfers.Length);
        foreach (var transfer in transfers)
        {
            field.Text(transfer.To.Node, DescriptorCodec.MaxNodeId);
            field.Varint((uint)transfer.To.Shard.Value);
            field.Varint((ulong)transfer.Bytes);
            field.Varint((ulong)transfer.BytesTotal);
            field.Varint((ulong)transfer.BytesPerSecond);
        }

        return field.Written;
    }

    internal static ImmutableArray<TransferProgress> Decode(ref EncodedReader<MalformedBodyException> from)
    {
        var transfers = new TransferProgress[from.Count(MaxCount, minBytes: 5)];
        foreach (ref var transfer in transfers.AsSpan())
        {
            var to = new TransferTarget(from.Text(DescriptorCodec.MaxNodeId), new ShardId((int)from.Varint(int.MaxValue)));
            transfer = new TransferProgress(to, ReadAmount(ref from), ReadAmount(ref from), ReadAmount(ref from));
        }

        return [.. transfers];
    }

    private static long ReadAmount(ref EncodedReader<MalformedBodyException> from) => (long)from.Varint(long.MaxValue);
}
