using Flotilla.Node.Cluster;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// How one attempt at a two-phase commit divides a request among shards. A share is the piece of the request for one shard. Share 0 belongs
/// to the anchor, the shard whose log records the decision. The other shards lock their keys and prepare their shares first.
/// </summary>
/// <param name="Table">The routing table by which the request is divided.</param>
/// <param name="Division">The shares of the request, one for each shard.</param>
/// <param name="Shards">The shard of each share. The first is the anchor.</param>
/// <param name="Keys">The keys of the request, and for each whether it gets locked. The keys of the anchor do not.</param>
internal sealed record Plan(
    RoutingTable Table, Division Division, List<ShardRoute> Shards, List<(ReadOnlyMemory<byte> Key, bool Locks)> Keys)
{
    private const int AnchorShare = 0;

    /// <summary>
    /// Selects, from MSETs (blind writes) that were merged into the transaction, the values whose keys belong to one share. The values of
    /// the first write come first.
    /// </summary>
    public ReadOnlyMemory<byte>[] ValuesOf(BlindWrite[] writes, int share)
    {
        return writes.Length == 0 ? [] : [.. writes.SelectMany(ValuesInShare)];

        IEnumerable<ReadOnlyMemory<byte>> ValuesInShare(BlindWrite write) =>
            write.Values.Where((_, i) => Table.Of(write.Keys[i].Span) == Shards[share]);
    }

    /// <summary>
    /// The shares whose locks the attempt waits for one after the other, by shard number. The remaining shares are then sent at once. An
    /// anchor that comes last is left out, because the request for the decision waits for the anchor's keys anyway.
    /// </summary>
    public int[] SharesToWaitFor(Locking locking)
    {
        if (locking == Locking.AtOnce)
        {
            return [];
        }

        var shares = Enumerable.Range(0, Shards.Count).OrderBy(share => Shards[share].Shard.Value).ToArray();

        // InOrder waits up to the last share that is not the anchor's, and FirstThenRest up to the first such share.
        var last = locking == Locking.InOrder
            ? shares.AsSpan().LastIndexOfAnyExcept(AnchorShare)
            : shares.AsSpan().IndexOfAnyExcept(AnchorShare);
        return shares[..(last + 1)];
    }
}
