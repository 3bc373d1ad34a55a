using Flotilla.Node.Cluster;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>How one attempt divides a request among shards.</summary>
/// <param name="Table">The routing table by which the request is divided.</param>
/// <param name="Division">The shares of the request, one for each shard.</param>
/// <param name="Shards">The shard of each share. The first is the anchor.</param>
/// <param name="Keys">The keys of the request, and for each whether a part locks it.</param>
internal sealed record Plan(
    RoutingTable Table, Division Division, List<ShardRoute> Shards, List<(ReadOnlyMemory<byte> Key, bool Locks)> Keys)
{
    /// <summary>The values that writes have for the keys of a share.</summary>
    public ReadOnlyMemory<byte>[] ValuesOf(BlindWrite[] writes, int share) => writes.Length == 0
        ? []
        : [.. writes.SelectMany(write => write.Values.Where((_, i) => Table.Of(write.Keys[i].Span) == Shards[share]))];

    /// <summary>The shares to lock one after the other. An anchor that comes last needs no reservation: its Decide waits.</summary>
    public int[] SharesToWaitFor(Locking locking)
    {
        if (locking == Locking.AtOnce)
        {
            return [];
        }

        var shares = Enumerable.Range(0, Shards.Count).OrderBy(share => Shards[share].Shard.Value).ToArray();
        var last = locking == Locking.InOrder ? shares.AsSpan().LastIndexOfAnyExcept(0) : shares.AsSpan().IndexOfAnyExcept(0);
        return shares[..(last + 1)];
    }
}
