using Flotilla.Node.Cluster;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>A request as one attempt divides it.</summary>
/// <param name="Table">The owners by which it is divided.</param>
/// <param name="Division">Its shares.</param>
/// <param name="Shards">The shard of each share. The first is the anchor.</param>
/// <param name="Keys">Its keys, and whether a part locks each.</param>
internal sealed record Plan(
    RoutingTable Table, Division Division, List<ShardRoute> Shards, List<(ReadOnlyMemory<byte> Key, bool Locks)> Keys)
{
    /// <summary>The values that writes have for the keys of a share.</summary>
    public ReadOnlyMemory<byte>[] ValuesOf(BlindWrite[] writes, int share) => writes.Length == 0
        ? []
        : [.. writes.SelectMany(write => write.Values.Where((_, i) => Table.Of(write.Keys[i].Span) == Shards[share]))];

    /// <summary>The shares to get one after the other. An anchor that comes last needs no reservation: its Decide waits.</summary>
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
