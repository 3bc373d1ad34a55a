using Flotilla.Primitives;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Gossip;

/// <summary>
/// Encodes a node's whole gossip table for a file, so that the node knows the cluster at once after a restart. The file is optional: if it
/// is damaged, or of another cluster or release, the node learns the table again from the first node that answers.
/// </summary>
public static class TableCodec
{
    private const byte Kind = (byte)'T';

    /// <summary>Encodes a table, with a checksum.</summary>
    /// <param name="table">The table.</param>
    /// <param name="clusterId">Its cluster.</param>
    public static byte[] Encode(GossipTable table, ulong clusterId)
    {
        ArgumentNullException.ThrowIfNull(table);
        var to = new EncodedWriter();
        to.UInt64(clusterId);
        GossipCodec.WriteItems(to, [.. table.Items()]);
        return Seal.Close(Kind, to.Written.Span);
    }

    /// <summary>Verifies and decodes the result of <see cref="Encode"/>.</summary>
    /// <param name="bytes">Any bytes.</param>
    /// <param name="clusterId">The expected cluster; 0 for any.</param>
    /// <param name="problem">The problem of the table or of the first skipped item; null if there is none.</param>
    /// <returns>The table; empty if the bytes are invalid.</returns>
    public static GossipTable Decode(ReadOnlyMemory<byte> bytes, ulong clusterId, out string? problem)
    {
        string? itemProblem = null;
        var table = Seal.Read(
            bytes,
            (byte kind, ref EncodedReader<MalformedBodyException> from) =>
            {
                from.Require(kind == Kind, "it is no table");
                var cluster = from.UInt64();
                from.Require(
                    clusterId == 0 || cluster == clusterId, $"it belongs to cluster {cluster:x16}, not to {clusterId:x16}");
                return GossipTable.Empty.Merge(GossipCodec.ReadItems(ref from, out itemProblem), out _);
            },
            out problem);
        problem ??= itemProblem;
        return table ?? GossipTable.Empty;
    }
}
