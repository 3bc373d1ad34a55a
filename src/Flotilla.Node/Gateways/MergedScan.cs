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
/// 2. So the page contains each key that existed all the time once, and whatever it says about a key was true at some moment since
///    the request arrived. A page without moves promises no more, because each shard is read at its own moment.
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
        if (Slot.Hashed(request.Prefix.Span).Length < request.Prefix.Length)
        {
            // The prefix has a hash tag, which all its keys share.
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
                if (outcomes[i] is not { Code: ResultCode.Ok, Page: { } page })
                {
                    return new ScanAnswer(
                        outcomes[i].Code,
                        [],
                        null,
                        shards[i].Shard,
                        outcomes[i].Leader,
                        cluster.HttpOf(outcomes[i].Leader),
                        outcomes[i].Detail)
                    {
                        Modes = [outcomes[i].Mode ?? shards[i].Facts.Mode],
                    };
                }

                // The slots that this page adds: those still missing, unless another shard has a newer claim to them.
                var part = page.Slots.Intersect(missing).Except(shards[i].Facts.Overruled);
                if (!part.IsEmpty)
                {
                    modes.UnionWith(outcomes[i].Mode is { } mode ? [mode] : [shards[i].Facts.Mode]);
                    pages.Add(new PagePart(page, part.Count == page.Slots.Count ? null : part));
                    missing = missing.Except(part);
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
                        // A Redis database with a prefix of its own is in one shard. Otherwise the counts of the pages are added up,
                        // and the sum is unknown (null) if only some slots of a page are used.
                        Count = RedisDatabase.PrefixLength(request.Prefix.Span) > 0 ? pages[0].Page.Count
                            : pages.Aggregate((long?)0, static (sum, part) => part.Slots is null ? sum + part.Page.Count : null),
                        Moments = [.. pages.Where(static part => !part.Page.Moment.IsEmpty).Select(static part => part.Page.Moment)],
                        TimeMs = pages.Min(static part => part.Page.TimeMs),
                        IsStale = options.Stale || modes.Contains(ShardMode.Async),
                    };
                }

                // All records read are of other slots. An empty page would look like the last one, so read on.
                (request, pages, missing) = (request with { From = from }, [], wanted);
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
