using Flotilla.Calls;
using Flotilla.Data;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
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
/// <item>A page comes from one state after a read index, which serves all its slots, and has none of its keys locked. So one page is
/// enough for the keys of one shard.</item>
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

    /// <summary>After this fraction of its time, a read begins no round without pins. With them it needs up to three more rounds.</summary>
    private const double PartWithoutPins = 0.2;

    private static readonly Comparer<ReadOnlyMemory<byte>> ByBytes =
        Comparer<ReadOnlyMemory<byte>>.Create(static (a, b) => a.Span.SequenceCompareTo(b.Span));

    private static readonly ScanAnswer Changing = Refusal(ResultCode.NoQuorum, "time ran out: the keys changed during each attempt");

    private static readonly ScanAnswer Moving =
        Refusal(ResultCode.SlotMoving, "the keys' slots were moving to another shard during each attempt");

    private static readonly ScanAnswer Unknown =
        Refusal(ResultCode.NoQuorum, "this process has not learned yet which shard owns these keys");

    private List<ScanPage> _lastPages = []; // The pages of the last round, if it has read all keys by the present table.
    private RoutingTable? _table;
    private Instant _pinsNeededAt;

    /// <summary>
    /// Reads until the result is consistent, a shard refuses, or the deadline passes. Records are in the order of the keys.
    /// </summary>
    public async Task<ScanAnswer> RunAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, int maxBytes, CallOptions options, Instant deadline)
    {
        var (sorted, born) = (keys.Distinct(KeyComparer.Instance).Order(ByBytes).ToArray(), NodeClock.Read());
        _pinsNeededAt = born.Now.PlusMs(PartWithoutPins * deadline.MsSince(born.Now));
        for (var (tries, changes) = (0, 0); ; tries++)
        {
            var (changed, table) = (cluster.TableChanged, cluster.Table);
            _lastPages = table == _table ? _lastPages : [];
            _table = table;
            var owned = sorted.GroupBy(key => table.Of(key.Span)).ToArray();
            (ShardRoute, IReadOnlyList<ReadOnlyMemory<byte>>)[] shares = [.. owned.Select(static share => (share.Key!, share.ToArray()))];
            var how = new ReplicaRequest(default, default, options.Stale, options.Forward || shares.Length > 1, deadline);
            var locking = changes > TriesWithoutPins ? Locking.InOrder : Locking.AtOnce;

            // Without an owner for every key there is nothing to read. Otherwise read without pins, until that has failed too often.
            var answer = Array.Exists(owned, static share => share.Key is null) ? Unknown
                : changes < TriesWithoutPins ? await TryAsync(shares, how, maxBytes)
                : await coordinator.WhilePinnedAsync(shares, born, deadline, locking, pinned => TryAsync(shares, how, maxBytes, pinned));

            // If time ran out after the keys had changed, report the changes as the cause.
            answer = changes > 0 && answer.Code == ResultCode.NoQuorum && NodeClock.Now >= deadline ? Changing : answer;
            if (answer.Code == ResultCode.Ok)
            {
                var found = answer.Records.ToDictionary(static record => record.Key, KeyComparer.Instance);
                return answer with { Records = [.. keys.Where(found.ContainsKey).Select(key => found[key])] };
            }

            // Only these three refusals are worth another try.
            if ((answer != Changing && answer != Moving && answer != Unknown) || NodeClock.Now >= deadline || runner.HasEnded)
            {
                return answer;
            }

            if (answer == Changing)
            {
                // Once it is late, count enough changes so that the next try uses pins.
                changes = NodeClock.Now >= _pinsNeededAt ? Math.Max(changes + 1, TriesWithoutPins) : changes + 1;
            }

            await runner.UntilAsync(changed, Math.Min(Math.Min(tries, MaxPauseMs), deadline.MsSince(NodeClock.Now)));
        }
    }

    private static ScanAnswer Refusal(ResultCode code, string? detail) => new(code, [], null, default, default, null, detail);

    private static bool Agree(ScanPage first, ScanPage second) =>
        first.Absences == second.Absences && first.Records.Count == second.Records.Count
        && first.Records.Zip(second.Records, IsSame).All(static same => same);

    private static bool IsSame(Record first, Record second) =>
        first.Version == second.Version && first.Key.Span.SequenceEqual(second.Key.Span);

    // Compares one more round with the last one. If the keys were pinned since that, a further round will agree.
    private async Task<ScanAnswer> TryAsync(
        (ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)[] shares, ReplicaRequest how, int maxBytes, bool arePinned = false)
    {
        var first = _lastPages;
        (var answer, _lastPages) = await RoundAsync(shares, how, maxBytes);
        if (answer.Code != ResultCode.Ok || shares.Length == 1 || how.Stale)
        {
            return answer;
        }

        // A shard with an older release does not report on missing keys, so its rounds can't be compared.
        if (_lastPages.Exists(static page => page.Absences == 0))
        {
            return Refusal(ResultCode.NeedsUpgrade, null);
        }

        // If both rounds agree, the answer stands. If not, read again at once when the keys are pinned, or when this was the first
        // round and it is not late yet. Otherwise the caller decides how to go on.
        return first.Count > 0 && first.Zip(_lastPages, Agree).All(static same => same) ? answer
            : arePinned || (first.Count == 0 && NodeClock.Now < _pinsNeededAt) ? await TryAsync(shares, how, maxBytes)
            : Changing;
    }

    private async Task<(ScanAnswer Answer, List<ScanPage> Pages)> RoundAsync(
        (ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)[] shares, ReplicaRequest how, int maxBytes)
    {
        var outcomes = await Task.WhenAll(shares.Select(share => read(how with
        {
            Shard = share.Route.Shard,
            Page = new ScanRequest(default, default, share.Keys.Count, maxBytes) { Keys = share.Keys },
        }).AsTask()));
        var (pages, modes, bytes) = (new List<ScanPage>(), new SortedSet<ShardMode>(), 0L);
        foreach (var ((route, keys), outcome) in shares.Zip(outcomes))
        {
            var mode = outcome.Mode ?? route.Facts.Mode;
            if (outcome is not { Code: ResultCode.Ok, Page: { } page })
            {
                var refusal = new ScanAnswer(
                    outcome.Code, [], null, route.Shard, outcome.Leader, cluster.HttpOf(outcome.Leader), outcome.Detail);
                return (outcome.Code == ResultCode.VersionMismatch ? Changing : refusal with { Modes = [mode] }, []);
            }

            bytes += page.Records.Sum(static record => (long)record.Value.Length);
            if (page.More || bytes > maxBytes)
            {
                var tooLarge = $"the values take more than {maxBytes >> 20} MiB together: ask for fewer keys at once";
                return (Refusal(ResultCode.TooLarge, tooLarge) with { Shard = route.Shard }, []);
            }

            if (!keys.All(key => page.Slots.Contains(Slot.Of(key.Span))))
            {
                return (Moving, []);
            }

            pages.Add(page);
            modes.Add(mode);
        }

        Record[] records = [.. pages.SelectMany(static page => page.Records)];
        var answer = new ScanAnswer(ResultCode.Ok, records, null, shares is [var only] ? only.Route.Shard : default, default, null, null);
        return (answer with { Modes = [.. modes], IsStale = how.Stale || modes.Contains(ShardMode.Async) }, pages);
    }
}
