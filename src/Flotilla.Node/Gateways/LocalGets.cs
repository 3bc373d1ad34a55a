using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Gateways;

/// <summary>
/// A fast path for a batch of gets. The gets for one local replica are sent as a single request for a list of keys, whose answer is a page
/// of records, as for a scan. Per get, that costs a third as much as a separate call. It is only a first try: a get that the page does not
/// answer becomes a normal call, which is safe for a read.
/// </summary>
internal sealed class LocalGets
{
    /// <summary>The most bytes of a page. Gets behind its end become calls.</summary>
    private const int PageBytes = 256 << 10;

    private readonly ShardRoute _route;
    private readonly List<(int Index, Slot Slot)> _gets;
    private readonly List<ReadOnlyMemory<byte>> _keys;
    private ValueTask<Outcome> _page;

    private LocalGets(ShardRoute route, int expected) => (_route, _gets, _keys) = (route, new(expected), new(expected));

    /// <summary>Answers the gets that it can.</summary>
    /// <param name="gets">A batch of gets.</param>
    /// <param name="table">The routing table.</param>
    /// <param name="targets">Says whether a shard is read here.</param>
    /// <param name="how">The template for the requests, without a shard and keys.</param>
    /// <param name="answer">Is called for each answered get, with its index in the batch, its shard and its outcome.</param>
    public static async ValueTask RunAsync(
        IReadOnlyList<Command> gets, RoutingTable table, Targets targets, ReplicaRequest how, Action<int, ShardRoute, Outcome> answer)
    {
        var groups = Group(gets, table);

        // Submit the request of each group, and drop the groups that can't be read here. Then wake each loop once.
        var isNoTouch = gets.All(static get => get.IsNoTouch);
        groups.RemoveAll(group => !group.TryBegin(targets, in how, isNoTouch));
        foreach (var group in groups)
        {
            group._route.Hosted?.Loop.Wake();
        }

        foreach (var group in groups)
        {
            group.Answer(await group._page, answer);
        }
    }

    private static List<LocalGets> Group(IReadOnlyList<Command> gets, RoutingTable table)
    {
        var groups = new List<LocalGets>();
        var byShard = new Dictionary<ShardRoute, LocalGets>();
        for (var index = 0; index < gets.Count; index++)
        {
            var key = gets[index].Key;
            var slot = Slot.Of(key.Span);
            if (key.IsEmpty || table.Of(slot) is not { Local: not null } route)
            {
                continue;
            }

            // Begin a group for a new shard, or if the shard's group is full.
            if (!byShard.TryGetValue(route, out var group) || group._keys.Count == ScanRequest.MaxKeys)
            {
                var twiceEvenShare = (2 * gets.Count / table.Shards.Count) + 1;
                group = new LocalGets(route, expected: twiceEvenShare);
                byShard[route] = group;
                groups.Add(group);
            }

            group._gets.Add((index, slot));
            group._keys.Add(key);
        }

        return groups;
    }

    private bool TryBegin(Targets targets, in ReplicaRequest how, bool isNoTouch)
    {
        var page = new ScanRequest(default, default, _keys.Count, PageBytes) { Keys = _keys, IsNoTouch = isNoTouch };
        var request = how with { Shard = _route.Shard, Page = page };
        if (targets.Choose(in request, default, 0) is not { Location: Location.Here, IsOpen: false } target
            || _route.Hosted is not { } local)
        {
            return false;
        }

#pragma warning disable CA2012 // RunAsync awaits it once.
        _page = Attempts.LocalAsync(local, in request, target.Leader, more: true);
#pragma warning restore CA2012
        return true;
    }

    private void Answer(in Outcome outcome, Action<int, ShardRoute, Outcome> answer)
    {
        if (outcome is not { Page: { Code: ResultCode.Ok } page, Mode: not (ShardMode.Quorum or ShardMode.Async) })
        {
            return;
        }

        // The page has the records in the order of the keys, without the missing ones, and only those of the slots that it names.
        // So walk through the gets and the records together.
        var next = 0; // The first record that no get has matched yet.
        for (var i = 0; i < _gets.Count; i++)
        {
            if (page.More && next >= page.Records.Count)
            {
                break; // The page was cut short, so it does not tell whether the remaining keys exist.
            }

            if (!page.Slots.Contains(_gets[i].Slot))
            {
                continue;
            }

            var result = CommandResult.Of(ResultCode.NotFound);
            if (next < page.Records.Count && page.Records[next] is var record && record.Key.Span.SequenceEqual(_keys[i].Span))
            {
                result = new CommandResult(ResultCode.Ok, record.Version, record.Value) { ExpiresAtMs = record.ExpiresAtMs };
                next++;
            }

            answer(_gets[i].Index, _route, outcome with { Result = result, Page = null, Detail = null });
        }
    }
}
