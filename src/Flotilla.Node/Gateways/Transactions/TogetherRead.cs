using Flotilla.Calls;
using Flotilla.Data;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// Reads several keys at a single point in time (a snapshot read), if possible without locks. In one round, each shard of the keys returns
/// a page: the records of its keys. If two rounds in a row agree, the result is consistent. A pin is a short read lock, which keeps writers
/// away from the keys. A share is the set of keys of one shard.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A shard reads its page from a single state, after a read index. In that state it owns the slots of all keys of the page, and none
/// of these keys is locked. So one round is enough if all keys are in one shard.</item>
/// <item>Otherwise two rounds must agree in all versions, and in what they say of missing keys. The second begins after the first has
/// ended, so all records had these values at the moment between them (Afek et al., JACM 1993).</item>
/// <item>If that keeps failing, the keys are pinned during the rounds. Pins are needed only for progress, not for correctness.</item>
/// </list>
/// </remarks>
internal sealed class TogetherRead(
    ClusterState cluster, Func<ReplicaRequest, ValueTask<Outcome>> read, CallRunner runner, Coordinator coordinator)
{
    private const int TriesWithoutPins = 2;
    private const double MaxPauseMs = 20;

    /// <summary>After this fraction of its timeout, a read turns to pins, since it then needs time for up to three more rounds.</summary>
    private const double TimeFractionWithoutPins = 0.2;

    private static readonly Comparer<ReadOnlyMemory<byte>> ByBytes =
        Comparer<ReadOnlyMemory<byte>>.Create(static (a, b) => a.Span.SequenceCompareTo(b.Span));

    private static readonly ScanAnswer KeysChanged = Refusal(ResultCode.NoQuorum, "time ran out: the keys changed during each attempt");

    private static readonly ScanAnswer SlotsMoved =
        Refusal(ResultCode.SlotMoving, "the keys' slots were moving to another shard during each attempt");

    private static readonly ScanAnswer OwnerUnknown =
        Refusal(ResultCode.NoQuorum, "this process has not learned yet which shard owns these keys");

    private List<ScanPage> _lastPages = []; // The pages of the last round; empty if that round failed, or the routing table has changed.
    private RoutingTable? _tableOfLastPages;
    private Instant _pinsNeededAt;
    private bool _isNoTouch;

    /// <summary>
    /// Reads until the result is consistent, a shard refuses, or the deadline passes. Records are in the order of the keys.
    /// </summary>
    public async Task<ScanAnswer> RunAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, int maxBytes, CallOptions options, Instant deadline)
    {
        var sortedKeys = keys.Distinct(SameBytes.Instance).Order(ByBytes).ToArray();
        _isNoTouch = options.IsNoTouch;
        var born = NodeClock.Read();
        _pinsNeededAt = born.Now.PlusMs(TimeFractionWithoutPins * deadline.MsSince(born.Now));
        var conflicts = 0; // The tries that failed because a writer changed or locked a key.
        for (var tries = 0; ; tries++)
        {
            var tableChanged = cluster.TableChanged;
            var table = cluster.Table;
            if (table != _tableOfLastPages)
            {
                _lastPages = [];
                _tableOfLastPages = table;
            }

            var keysByOwner = sortedKeys.GroupBy(key => table.Of(key.Span)).ToArray();
            (ShardRoute, IReadOnlyList<ReadOnlyMemory<byte>>)[] shares =
                [.. keysByOwner.Select(static share => (share.Key!, share.ToArray()))];
            var template = new ReplicaRequest(default, default, options.Stale, options.Forward || shares.Length > 1, deadline);
            ScanAnswer answer;
            if (Array.Exists(keysByOwner, static share => share.Key is null))
            {
                answer = OwnerUnknown;
            }
            else if (conflicts < TriesWithoutPins)
            {
                answer = await TryAsync(shares, template, maxBytes);
            }
            else
            {
                // The first try with pins takes them all at once. Later tries take them in order, which meets fewer conflicts.
                var locking = conflicts == TriesWithoutPins ? Locking.AtOnce : Locking.InOrder;
                answer = await TryWithPinsAsync(shares, template, maxBytes, born, locking);
            }

            if (answer.Code == ResultCode.Ok)
            {
                var found = answer.Records.ToDictionary(static record => record.Key, SameBytes.Instance);
                return answer with { Records = [.. keys.Where(found.ContainsKey).Select(key => found[key])] };
            }

            // If time ran out after conflicts, report the conflicts as the cause.
            if (conflicts > 0 && answer.Code == ResultCode.NoQuorum && NodeClock.Now >= deadline)
            {
                answer = KeysChanged;
            }

            var isWorthRetrying = answer == KeysChanged || answer == SlotsMoved || answer == OwnerUnknown;
            if (!isWorthRetrying || NodeClock.Now >= deadline || runner.HasEnded)
            {
                return answer;
            }

            if (answer == KeysChanged)
            {
                conflicts++;
                if (NodeClock.Now >= _pinsNeededAt)
                {
                    conflicts = Math.Max(conflicts, TriesWithoutPins); // No time is left for another try without pins.
                }
            }

            var pauseMs = Math.Min(tries, MaxPauseMs); // Each pause is a millisecond longer than the one before.
            await runner.UntilAsync(tableChanged, Math.Min(pauseMs, deadline.MsSince(NodeClock.Now)));
        }
    }

    private static ScanAnswer Refusal(ResultCode code, string? detail) => new(code, [], null, default, default, null, detail);

    private static bool Agree(ScanPage first, ScanPage second) =>
        first.Absences == second.Absences && first.Records.Count == second.Records.Count
        && first.Records.Zip(second.Records, IsSame).All(static same => same);

    private static bool IsSame(Record first, Record second) =>
        first.Version == second.Version && first.Key.Span.SequenceEqual(second.Key.Span);

    // Pins take longer than a round, and the writer may have finished already. So one more round is read while they are requested.
    private async Task<ScanAnswer> TryWithPinsAsync(
        (ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)[] shares, ReplicaRequest template, int maxBytes, ClockReading born,
        Locking locking)
    {
        var meanwhile = TryAsync(shares, template, maxBytes);
        var afterPins = coordinator.WhilePinnedAsync(shares, born, template.Deadline, locking, ContinueAsync);
        return await meanwhile is { Code: ResultCode.Ok } answer ? answer : await afterPins;

        // Rounds must not overlap, so the next one waits for the one that runs meanwhile.
        async Task<ScanAnswer> ContinueAsync(bool arePinned) =>
            await meanwhile is { Code: ResultCode.Ok } early ? early : await TryAsync(shares, template, maxBytes, arePinned);
    }

    // Reads one round, and compares it with the round before. The template is the request to each shard, without the keys.
    private async Task<ScanAnswer> TryAsync(
        (ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)[] shares, ReplicaRequest template, int maxBytes,
        bool arePinned = false)
    {
        var previousPages = _lastPages;
        (var answer, _lastPages) = await RoundAsync(shares, template, maxBytes);
        if (answer.Code != ResultCode.Ok || shares.Length == 1 || template.Stale)
        {
            return answer;
        }

        var isFirstRound = previousPages.Count == 0;
        if (!isFirstRound && previousPages.Zip(_lastPages, Agree).All(static same => same))
        {
            return answer;
        }

        // A round under pins should agree with the next one, and a first round has nothing to compare with. Both need one more round.
        var readsAgain = arePinned || (isFirstRound && NodeClock.Now < _pinsNeededAt);
        return readsAgain ? await TryAsync(shares, template, maxBytes) : KeysChanged;
    }

    private async Task<(ScanAnswer Answer, List<ScanPage> Pages)> RoundAsync(
        (ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)[] shares, ReplicaRequest template, int maxBytes)
    {
        var outcomes = await Task.WhenAll(shares.Select(share => read(template with
        {
            Shard = share.Route.Shard,
            Page = new ScanRequest(default, default, share.Keys.Count, maxBytes) { Keys = share.Keys, IsNoTouch = _isNoTouch },
        }).AsTask()));
        var pages = new List<ScanPage>();
        var modes = new SortedSet<ShardMode>();
        var bytes = 0L;
        foreach (var ((route, keys), outcome) in shares.Zip(outcomes))
        {
            var mode = outcome.Mode ?? route.Facts.Mode;
            if (outcome is not { Code: ResultCode.Ok, Page: { } page })
            {
                var refusal = new ScanAnswer(
                    outcome.Code, [], null, route.Shard, outcome.Leader, cluster.HttpOf(outcome.Leader), outcome.Detail);
                return (outcome.Code == ResultCode.VersionMismatch ? KeysChanged : refusal with { Modes = [mode] }, []);
            }

            bytes += page.Records.Sum(static record => (long)record.Value.Length);
            if (page.More || bytes > maxBytes)
            {
                var tooLarge = $"the values take more than {maxBytes >> 20} MiB together: ask for fewer keys at once";
                return (Refusal(ResultCode.TooLarge, tooLarge) with { Shard = route.Shard }, []);
            }

            if (!keys.All(key => page.Slots.Contains(Slot.Of(key.Span))))
            {
                return (SlotsMoved, []);
            }

            pages.Add(page);
            modes.Add(mode);
        }

        Record[] records = [.. pages.SelectMany(static page => page.Records)];
        var singleShard = shares.Length == 1 ? shares[0].Route.Shard : default;
        var answer = new ScanAnswer(ResultCode.Ok, records, null, singleShard, default, null, null);
        return (answer with { Modes = [.. modes], IsStale = template.Stale || modes.Contains(ShardMode.Async) }, pages);
    }
}
