using System.Text.Json.Nodes;
using Flotilla.Contracts;
using Flotilla.Linearizability;
using Flotilla.Machines;
using Flotilla.Shards.State.Watching;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>
/// Watches the registers by HTTP, and continues at another node with its cursor when the stream ends, falls silent, or at a whim. Checks
/// the guarantees of docs/clients/watch.md against the history of the writers. After a 410 it begins a new watch.
/// </summary>
internal sealed class Watcher(WholeRun run)
{
    private static readonly TimeSpan Silence = TimeSpan.FromSeconds(1.5);

    /// <summary>A node looks for the events of a retired shard for 2 s before it answers 410.</summary>
    private static readonly TimeSpan Opening = TimeSpan.FromSeconds(2.5);

    private readonly List<Watch> _watches = [];
    private HashSet<string> _restoredValues = [with(StringComparer.Ordinal)];
    private string? _cursor;
    private bool _isCursorOfHealedCluster;

    /// <summary>Only a fault or a disaster may cost a watch its events.</summary>
    private bool MustContinue => _isCursorOfHealedCluster && run.Phase == RunPhase.Healed;

    public async Task RunAsync()
    {
        for (; ; await run.PauseAsync(0.3))
        {
            try
            {
                await ReadAsync(run.AnyHttp());
            }
            catch (Exception e) when (e is HttpRequestException or IOException or OperationCanceledException)
            {
                run.Count("watch broken");
            }
        }
    }

    /// <summary>
    /// Call it before a restore. After a lost response, a restore writes a record again, so the next watch may see an old value under
    /// several versions. The order of the versions still shows whether an event comes twice.
    /// </summary>
    public void ExpectRestore() =>
        _restoredValues = [with(StringComparer.Ordinal), .. run.History.Select(static operation => operation.Value).OfType<string>()];

    /// <summary>Call it when the writers have ended.</summary>
    public async Task CheckAsync()
    {
        var puts = run.History.Where(static one => one.Value is not null && SharedKeys.Registers.Contains(one.Key, StringComparer.Ordinal))
            .ToDictionary(static put => put.Value!, StringComparer.Ordinal);
        foreach (var put in _watches.SelectMany(static watch => watch.Seen).Select(value => puts[value]))
        {
            WholeRun.Require(put is { Outcome: not Outcome.Fail, Found: not false }, $"Watch: an event for a write without effect: {put}");
        }

        // After mode quorum a watch gets only the latest state of a key.
        var due = puts.Values.Where(put => !run.Settings.UsesQuorum && put is { Outcome: Outcome.Ok, Found: not false }).ToList();
        var final = run.History.Where(static read => read.Client == HttpWriter.Last)
            .GroupBy(static read => read.Key, StringComparer.Ordinal)
            .ToDictionary(static reads => reads.Key, static reads => reads.Last().Read, StringComparer.Ordinal);
        await Claim.WithinAsync(
            3,
            () => _cursor is not null && !Missed(_watches[^1]).Any() && _watches[^1].Latest.All(key => key.Value.Value == final[key.Key]),
            "Watch: the events lead to the final records");
        foreach (var watch in _watches)
        {
            var seen = watch.Seen.Select(value => puts[value]).ToList();
            var skipped = Missed(watch).FirstOrDefault(put => seen.Exists(later => later.Key == put.Key && later.StartUs > put.EndUs));
            WholeRun.Require(skipped is null, $"Watch: a later event has come, but none for {skipped}");
        }

        IEnumerable<Operation> Missed(Watch watch) => due.Where(put => put.StartUs > watch.BeganUs && !watch.Seen.Contains(put.Value!));
    }

    private async Task ReadAsync(HostPort address)
    {
        using var http = SimulatedCluster.HttpTo(address);
        using var limit = new CancellationTokenSource(Opening, Machine.Current);
        var from = _cursor is null ? "" : $"&from={Uri.EscapeDataString(_cursor)}";
        using var response = await http.GetAsync(
            $"/watch?prefix={SharedKeys.RegisterPrefix}&heartbeatSeconds=1{from}", HttpCompletionOption.ResponseHeadersRead, limit.Token);
        run.World.Say($"WATCH at {address} from {Positions()} gets {(int)response.StatusCode}");
        if (!response.IsSuccessStatusCode)
        {
            var status = (int)response.StatusCode;
            WholeRun.Require(status is 409 or 410 or 429 or 503, $"Watch: {address} answers {status}");
            WholeRun.Require(status != 410 || !MustContinue, $"Watch: {address} refuses a cursor of the healed cluster");
            run.Count($"watch refused with {status}");
            _cursor = status == 410 ? null : _cursor;
            return;
        }

        using var lines = new StreamReader(await response.Content.ReadAsStreamAsync(limit.Token));
        var fields = new Dictionary<string, string>(StringComparer.Ordinal);
        while (await lines.ReadLineAsync(limit.Token) is { } line && (run.IsHealed || run.Random.Next(300) > 0))
        {
            limit.CancelAfter(Silence);
            if (line.Split(": ", 2) is [var name, var value])
            {
                fields[name] = value;
            }
            else if (fields.Remove("id", out var id))
            {
                Take(fields["event"], JsonNode.Parse(fields["data"])!, id);
            }
        }
    }

    private string Positions() =>
        _cursor is not null && WatchCursor.TryDecode(_cursor, out _, out var positions, out _) ? string.Join(' ', positions) : "now";

    private void Take(string kind, JsonNode data, string cursor)
    {
        if (_cursor is null)
        {
            _watches.Add(new Watch(run.World.NowUs, _restoredValues));
        }

        WholeRun.Require(kind != "cut" || !MustContinue, $"Watch: the healed cluster ends it with {data.ToJsonString()}");
        _cursor = cursor;
        _isCursorOfHealedCluster = run.Phase == RunPhase.Healed && kind != "cut";
        if (kind is "put" or "delete")
        {
            var (watch, key, value) = (_watches[^1], (string)data["key"]!, (string?)data["value"]);
            var version = ((string)data["version"]!).Split('.').Select(ulong.Parse).ToArray();
            if (watch.Latest.TryGetValue(key, out var before))
            {
                // A delete has the version of the record that it ends.
                var order = version.AsSpan().SequenceCompareTo(before.Version);
                var fits = kind == "put" ? order > 0 : run.Settings.UsesQuorum || (order == 0 && before.Value is not null);
                WholeRun.Require(fits, $"Watch: {kind} {data.ToJsonString()} after {string.Join('.', before.Version)} {before.Value}");
            }

            run.Count("watch event");
            var isExpected = value is null || watch.Seen.Add(value) || watch.RestoredValues.Contains(value);
            WholeRun.Require(isExpected, $"Watch: twice {data.ToJsonString()}");
            watch.Latest[key] = (version, value);
        }
    }

    /// <summary>All streams that continue one another.</summary>
    private sealed record Watch(long BeganUs, HashSet<string> RestoredValues)
    {
        public HashSet<string> Seen { get; } = new(StringComparer.Ordinal);

        /// <summary>The last event of each key. That of a delete has no value.</summary>
        public Dictionary<string, (ulong[] Version, string? Value)> Latest { get; } = new(StringComparer.Ordinal);
    }
}
