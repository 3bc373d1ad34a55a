using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Reads a page of each shard, and merges them in key order. A page covers the slots that its shard served at that moment. Slots
/// that were moving are read again from their new owners, until each slot is in one page.
/// </summary>
/// <remarks>
/// Why the merged page is right:
/// 1. All records of a slot come from one page. It was made after the request arrived, by a linearizable read of the slot's owner.
///    Of two shards that claim a slot, the one with the higher epoch owns it (<see cref="ShardFacts.Overruled"/>).
/// 2. So a key that existed during the whole request appears exactly once, and whatever the page says about a key was true at some
///    moment since the request arrived. Without moves the guarantee is the same, because each shard is read at its own moment.
/// 3. The cursor is the key to continue from and names no shard. So moves between two pages do not matter.
/// </remarks>
/// <param name="cluster">The routing table.</param>
/// <param name="read">Reads a page of one shard, with retries.</param>
/// <param name="runner">Waits, and ends calls when the process stops.</param>
internal sealed class MergedScan(ClusterState cluster, Func<ReplicaRequest, ValueTask<Outcome>> read, CallRunner runner)
{
    private const string NothingKnown =
        "this process has not learned yet which shards own all slots: the nodes that know have not answered it";
    private const double MinPauseMs = 2;
    private const double MaxPauseMs = 20;

    /// <summary>Reads until every slot is in a page, a shard refuses, or the deadline passes.</summary>
    public async Task<ScanAnswer> RunAsync(ScanRequest request, CallOptions options, Instant deadline)
    {
        var pages = new List<PagePart>();
        var wanted = options.Slots ?? SlotSet.All;
        var prefixHasHashTag = Slot.Hashed(request.Prefix.Span).Length < request.Prefix.Length;
        if (prefixHasHashTag)
        {
            // All keys with this prefix share the hash tag, and so they are in one slot.
            wanted = wanted.Intersect(SlotSet.Of([Slot.Of(request.Prefix.Span)]));
        }

        if (wanted.IsEmpty)
        {
            return new ScanAnswer(ResultCode.Ok, [], null, default, default, null, null);
        }

        var missing = wanted;
        var modes = new SortedSet<ShardMode>();
        for (var pauseMs = MinPauseMs; ; pauseMs = Math.Min(pauseMs * 2, MaxPauseMs))
        {
            var changed = cluster.TableChanged;
            var shards = await OwnersAsync(missing, deadline);
            if (shards.Count == 0)
            {
                return new ScanAnswer(ResultCode.NoQuorum, [], null, default, default, null, NothingKnown);
            }

            // All shards at once. Each returns a whole page, because all keys of a prefix may be in one shard.
            var replicaRequest = new ReplicaRequest(default, default, options.Stale, options.Forward, deadline) { Page = request };
            var outcomes = await Task.WhenAll(shards.Select(route => read(replicaRequest with { Shard = route.Shard }).AsTask()));
            for (var i = 0; i < outcomes.Length; i++)
            {
                var outcome = outcomes[i];
                var route = shards[i];
                var mode = outcome.Mode ?? route.Facts.Mode;
                if (outcome is not { Code: ResultCode.Ok, Page: { } page })
                {
                    var leaderHttp = cluster.HttpOf(outcome.Leader);
                    return new ScanAnswer(outcome.Code, [], null, route.Shard, outcome.Leader, leaderHttp, outcome.Detail)
                    {
                        Modes = [mode],
                    };
                }

                // The slots that this page adds: those still missing, unless another shard has a newer claim to them.
                var added = page.Slots.Intersect(missing).Except(route.Facts.Overruled);
                if (!added.IsEmpty)
                {
                    modes.Add(mode);
                    var usesWholePage = added.Count == page.Slots.Count;
                    pages.Add(new PagePart(page, usesWholePage ? null : added));
                    missing = missing.Except(added);
                }
            }

            if (missing.IsEmpty)
            {
                var merged = PageMerger.Merge(pages, request.Limit, out var next);
                if (merged.Count > 0 || next is not { } from)
                {
                    return new ScanAnswer(ResultCode.Ok, merged, next, default, default, null, null)
                    {
                        Modes = [.. modes],
                        Count = TotalCount(request, pages),
                        Moments = [.. pages.Where(static part => !part.Page.Moment.IsEmpty).Select(static part => part.Page.Moment)],
                        TimeMs = pages.Min(static part => part.Page.TimeMs),
                        IsStale = options.Stale || modes.Contains(ShardMode.Async),
                    };
                }

                // The pages had only records of unwanted slots. To the client, an empty page would look like the end, so read on.
                request = request with { From = from };
                pages = [];
                missing = wanted;
                continue;
            }

            if (NodeClock.Now >= deadline || runner.HasEnded)
            {
                return new ScanAnswer(
                    ResultCode.SlotMoving,
                    [],
                    null,
                    default,
                    default,
                    null,
                    $"{missing.Count} slots were moving to another shard during each attempt to list them");
            }

            await runner.UntilAsync(changed, Math.Min(pauseMs, deadline.MsSince(NodeClock.Now)));
        }
    }

    // Adds up the key counts that the shards have reported. The sum is unknown (null) if only some slots of a page are used.
    private static long? TotalCount(ScanRequest request, List<PagePart> pages)
    {
        if (RedisDatabase.PrefixLength(request.Prefix.Span) > 0)
        {
            return pages[0].Page.Count; // A Redis database with a prefix of its own is in one shard.
        }

        return pages.Exists(static part => part.Slots is not null)
            ? null
            : pages.Aggregate((long?)0, static (sum, part) => sum + part.Page.Count);
    }

    // Waits until every slot has an owner. Otherwise the page would silently lack the keys of some slots.
    private async ValueTask<IReadOnlyList<ShardRoute>> OwnersAsync(SlotSet slots, Instant deadline)
    {
        while (true)
        {
            var changed = cluster.TableChanged;
            var table = cluster.Table;
            if (table.IsComplete || NodeClock.Now >= deadline || runner.HasEnded)
            {
                return table.IsComplete ? table.OwnersOf(slots) : [];
            }

            await runner.UntilAsync(changed, deadline.MsSince(NodeClock.Now));
        }
    }
}
