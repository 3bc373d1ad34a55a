using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Flotilla.Client;
using Flotilla.Linearizability;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>
/// Clients with one key each, which send requests in a closed loop with a short pause, and other clients that use all these keys.
/// Some writes are conditional on the value read before. Records the history, all errors, and the versions that were seen.
/// </summary>
internal sealed class KeyedLoad : IAsyncDisposable
{
    private const int Others = 4;

    private static readonly string[] Keys = [.. Enumerable.Range(0, 12).Select(static key => $"key-{key}")];

    private readonly ConcurrentQueue<Operation> _history = new();
    private readonly ConcurrentQueue<string> _errors = new();
    private readonly ConcurrentQueue<(string Key, long StartUs, long EndUs, string Version)> _versions = new();
    private readonly ConcurrentDictionary<string, long> _lastWriteUs = new(StringComparer.Ordinal);
    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly Notifier _written = new();
    private readonly Seen?[] _seen = new Seen?[Keys.Length];
    private readonly Random[] _random = [.. Enumerable.Range(0, Others).Select(static other => new Random(other))];
    private readonly FlotillaClient[] _clients;
    private readonly Task _loops;
    private volatile bool _isOver;

    /// <summary>Starts the clients, which use these options in turn.</summary>
    public KeyedLoad(params FlotillaClientOptions[] options)
    {
        _clients = [.. options.Select(static one => new FlotillaClient(one))];
        _loops = Task.WhenAll(Enumerable.Range(0, Keys.Length + Others).Select(loop => Task.Run(async () =>
        {
            var client = _clients[loop % _clients.Length];
            for (var i = 0; !_isOver; i++)
            {
                await (loop < Keys.Length ? OwnAsync(loop, client, i) : AnyAsync(loop - Keys.Length, client, i));
                await Task.Delay(Throttle.Of(Keys.Length + Others));
            }
        })));
    }

    private long NowUs => (long)_clock.Elapsed.TotalMicroseconds;

    /// <summary>Waits until each key has had a write that began after this call. So all their shards have had a leader.</summary>
    public Task EachKeyIsWrittenAsync()
    {
        var fromUs = NowUs;
        return _written.UntilAsync(() => Array.TrueForAll(Keys, key => _lastWriteUs.GetValueOrDefault(key) > fromUs), "writes go on");
    }

    /// <summary>
    /// Stops the clients, and reads every key once more to detect lost writes. Asserts that the history is linearizable and has no
    /// error, and returns its size in words.
    /// </summary>
    public async Task<string> FinishAsync()
    {
        _isOver = true;
        await _loops;
        await Task.WhenAll(Keys.Select(key => GetAsync(_clients[0], "last", key)));
        var check = LinearizabilityChecker.Check(_history);
        Assert.True(check.Ok, check.Explanation);
        Assert.True(_errors.IsEmpty, string.Join('\n', _errors.Take(10)));
        Assert.Empty(VersionsThatGoBack());
        return $"{_history.Count} operations";
    }

    public async ValueTask DisposeAsync()
    {
        _isOver = true;
        await _loops.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Array.ForEach(_clients, static client => client.Dispose());
    }

    /// <summary>
    /// Finds versions of a key that decrease although one request began after the other's answer. Two owners of a slot would cause
    /// that.
    /// </summary>
    private List<string> VersionsThatGoBack()
    {
        var wrong = new List<string>();
        foreach (var key in _versions.GroupBy(static v => v.Key, StringComparer.Ordinal))
        {
            var byStart = key
                .Select(static v => (v.StartUs, v.EndUs, Version: Parse(v.Version), Text: v.Version))
                .OrderBy(static v => v.StartUs)
                .ToArray();
            var byEnd = byStart.OrderBy(static v => v.EndUs).ToArray();
            var (ended, highest, text) = (0, default((ulong, ulong, ulong, ulong)), "");
            foreach (var next in byStart)
            {
                for (; ended < byEnd.Length && byEnd[ended].EndUs < next.StartUs; ended++)
                {
                    (highest, text) = byEnd[ended].Version.CompareTo(highest) > 0
                        ? (byEnd[ended].Version, byEnd[ended].Text)
                        : (highest, text);
                }

                if (next.Version.CompareTo(highest) < 0)
                {
                    wrong.Add($"{key.Key}: {next.Text} was seen by a call that began at {next.StartUs}, after {text}");
                }
            }
        }

        return wrong;
    }

    private static (ulong, ulong, ulong, ulong) Parse(string version)
    {
        var parts = Array.ConvertAll(version.Split('.'), static part => ulong.Parse(part, CultureInfo.InvariantCulture));
        return (parts[0], parts[1], parts[2], parts[3]);
    }

    private async Task OwnAsync(int key, FlotillaClient client, int i)
    {
        var (name, text) = ($"own-{key}", Keys[key]);
        _seen[key] = (i % 4) switch
        {
            2 => await GetAsync(client, name, text),
            3 => await PutAsync(client, name, text, $"{name}-{i}", _seen[key]),
            _ => await PutAsync(client, name, text, $"{name}-{i}"),
        };
    }

    private async Task AnyAsync(int other, FlotillaClient client, int i)
    {
        var (name, key) = ($"any-{other}", Keys[_random[other].Next(Keys.Length)]);
        switch (_random[other].Next(8))
        {
            case < 2:
                await GetAsync(client, name, key);
                break;
            case < 4:
                await PutAsync(client, name, key, $"{name}-{i}", await GetAsync(client, name, key));
                break;
            case < 7:
                await PutAsync(client, name, key, $"{name}-{i}");
                break;
            default:
                await DeleteAsync(client, name, key);
                break;
        }
    }

    /// <summary>
    /// Writes, and returns the record after the write. If a record was read before, the write is conditional on its version.
    /// </summary>
    private async Task<Seen?> PutAsync(FlotillaClient client, string name, string key, string value, Seen? only = null)
    {
        var start = NowUs;
        var condition = only is null ? null
            : only.Version is null ? new PutOptions { IfAbsent = true }
            : new PutOptions { IfVersion = only.Version };
        var result = await client.PutAsync(Encoding.UTF8.GetBytes(key), Encoding.UTF8.GetBytes(value), condition);
        var isMismatch = only is not null && result.Outcome == CallOutcome.VersionMismatch;
        var outcome = isMismatch ? Outcome.Ok : OutcomeOf(result.Outcome);
        _history.Enqueue(only is null
            ? new Operation(name, OperationKind.Put, key, value, null, start, NowUs, outcome, null, null)
            : new Operation(
                name, OperationKind.CompareAndSwap, key, value, only.Value, start, NowUs, outcome, null,
                outcome == Outcome.Ok ? !isMismatch : null));
        Note(outcome == Outcome.Ok, only is null ? "put" : "swap", key, start, isMismatch ? null : result.Version, result.Error);
        if (outcome != Outcome.Ok || isMismatch)
        {
            return null;
        }

        _lastWriteUs.AddOrUpdate(key, start, (_, last) => Math.Max(last, start));
        _written.Notify();
        return new Seen(value, result.Version);
    }

    private async Task DeleteAsync(FlotillaClient client, string name, string key)
    {
        var start = NowUs;
        var result = await client.DeleteAsync(Encoding.UTF8.GetBytes(key));
        var found = result.Outcome == CallOutcome.Ok;
        var outcome = result.Outcome == CallOutcome.NotFound ? Outcome.Ok : OutcomeOf(result.Outcome);
        _history.Enqueue(
            new Operation(name, OperationKind.Delete, key, null, null, start, NowUs, outcome, null, outcome == Outcome.Ok ? found : null));
        Note(outcome == Outcome.Ok, "delete", key, start, null, result.Error);
    }

    /// <summary>Returns the record, or null if the read got no answer.</summary>
    private async Task<Seen?> GetAsync(FlotillaClient client, string name, string key)
    {
        var start = NowUs;
        var result = await client.GetAsync(Encoding.UTF8.GetBytes(key));
        var found = result.Outcome == CallOutcome.Ok;
        var seen = found
            ? new Seen(Encoding.UTF8.GetString(result.Value.Span), result.Version)
            : result.Outcome == CallOutcome.NotFound ? new Seen(null, null)
            : null;
        if (seen is not null)
        {
            _history.Enqueue(new Operation(name, OperationKind.Get, key, null, null, start, NowUs, Outcome.Ok, seen.Value, found));
        }

        Note(seen is not null, "get", key, start, found ? result.Version : null, result.Error);
        return seen;
    }

    private void Note(bool isFine, string what, string key, long startUs, string? version, CallError? error)
    {
        if (!isFine)
        {
            _errors.Enqueue($"{what} {key}, from {startUs / 1000} to {NowUs / 1000} ms: {error}");
        }
        else if (version is not null)
        {
            _versions.Enqueue((key, startUs, NowUs, version.Trim('"')));
        }
    }

    private static Outcome OutcomeOf(CallOutcome outcome) => outcome switch
    {
        CallOutcome.Ok => Outcome.Ok,
        CallOutcome.Unknown => Outcome.Unknown,
        _ => Outcome.Fail,
    };

    /// <summary>A value and its version. Both are null if there is no record.</summary>
    private sealed record Seen(string? Value, string? Version);
}
