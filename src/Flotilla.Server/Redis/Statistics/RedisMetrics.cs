using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using Flotilla.Server.Metrics;
using Flotilla.Server.Redis.Clients;

namespace Flotilla.Server.Redis.Statistics;

/// <summary>What <c>INFO commandstats</c> says about a command.</summary>
internal struct CommandCounts
{
    /// <summary>How often the command was executed.</summary>
    public long Calls;

    /// <summary>The total time from arrival to reply over all calls, in ticks of <see cref="Machine"/>.</summary>
    public long Ticks;

    /// <summary>How often the command was refused before it began.</summary>
    public long Rejected;

    /// <summary>The calls that ended with an error.</summary>
    public long Failed;
}

/// <summary>The counters of both Redis ports, which <c>INFO</c> and <c>/metrics</c> show. Thread-safe.</summary>
internal sealed class RedisMetrics : IDisposable
{
    private const int MaxErrorCodes = 128;
    private const int LongestErrorCode = 32;

    private static readonly string[] PortNames = ["resp", "resp-cluster"];

    // These errors are exported before they occur, because Prometheus does not see the first increase of a new series.
    private static readonly string[] UsualErrors =
        ["CLUSTERDOWN", "ERR", "LOADING", "MISCONF", "NOREPLICAS", "OOM", "TRYAGAIN", "UNAVAILABLE", "UNCERTAIN"];

    private readonly Meter _meter;
    private readonly BatchHistogram[][] _durations; // By port, and then by CommandClass.
    private readonly CommandCounts[] _commands = new CommandCounts[RedisCommand.WithSubcommands.Count];
    private readonly ConcurrentDictionary<(string Port, string Word), long> _errors = new();
    private volatile RateSample _sample = new(Machine.Current.GetTimestamp(), 0, 0);
    private long _hits;
    private long _misses;
    private long _receivedBytes;
    private long _sentBytes;

    /// <summary>Creates the instruments.</summary>
    /// <param name="scope">The scope of the exporter that shows them.</param>
    /// <param name="clients">The connected clients.</param>
    /// <param name="maxClients">The maximum number of clients.</param>
    public RedisMetrics(object scope, Func<IEnumerable<RedisClient>> clients, int maxClients)
    {
        _meter = new Meter(new MeterOptions("Flotilla.Redis") { Scope = scope });
        _durations = [.. PortNames.Select(CreateDurationHistograms)];
        foreach (var key in PortNames.SelectMany(static _ => UsualErrors, static (port, word) => (port, word)))
        {
            _errors[key] = 0;
        }

        _meter.CreateObservableGauge(
            "flotilla_redis_connections",
            () => PortNames.Select(port => Labeled(clients().Count(client => PortOf(client.Ends) == port), "port", port)),
            "{connection}", "Connected Redis clients, by port: resp or resp-cluster.");
        _meter.CreateObservableGauge(
            "flotilla_redis_connections_limit", () => maxClients, "{connection}",
                "Maximum number of Redis clients on both ports together.");
        _meter.CreateObservableCounter(
            "flotilla_redis_commands_total",
            () => RedisCommand.WithSubcommands.Where(entry => CountsOf(entry).Calls > 0 || entry.Name is "get" or "set")
                .Select(entry => Labeled(CountsOf(entry).Calls, "command", entry.Name)),
            null, "Redis commands executed, including those that failed.");
        _meter.CreateObservableCounter(
            "flotilla_redis_errors_total",
            () => _errors.Select(static pair =>
                new Measurement<long>(pair.Value, new("error", pair.Key.Word), new("port", pair.Key.Port))),
            null, "Error replies sent to Redis clients, by the first word of the error.");
        _meter.CreateObservableCounter(
            "flotilla_redis_limit_refusals_total",
            () => Refusals.Counts.Select(static pair =>
                new Measurement<long>(pair.Value, new("script", pair.Key.Script), new("limit", pair.Key.Kind))),
            null, "Commands, scripts and transactions that were refused because they exceeded a time, memory or size limit.");
        _meter.CreateObservableCounter(
            "flotilla_redis_lookups_total", () => new[] { Labeled(Hits, "result", "hit"), Labeled(Misses, "result", "miss") }, null,
            "Key lookups outside of transactions, by result: hit or miss.");
        _meter.CreateObservableCounter(
            "flotilla_redis_bytes_total",
            () => new[] { Labeled(ReceivedBytes, "direction", "in"), Labeled(SentBytes, "direction", "out") }, "By",
            "Bytes received from (in) and sent to (out) Redis clients.");
    }

    /// <summary>The commands that were refused because they exceeded a limit.</summary>
    public LimitRefusals Refusals { get; } = new();

    /// <summary>The number of keys that reads have found.</summary>
    public long Hits => Volatile.Read(ref _hits);

    /// <summary>The number of keys that reads have not found.</summary>
    public long Misses => Volatile.Read(ref _misses);

    /// <summary>The bytes received from clients.</summary>
    public long ReceivedBytes => Volatile.Read(ref _receivedBytes);

    /// <summary>The bytes sent to clients.</summary>
    public long SentBytes => Volatile.Read(ref _sentBytes);

    /// <summary>The number of commands that were executed.</summary>
    public long Calls => _commands.Sum(static counts => counts.Calls);

    /// <summary>The commands per second, measured over the last one or two seconds.</summary>
    public long CallsPerSecond => SampleAt(Machine.Current.GetTimestamp()).PerSecond;

    /// <summary>The errors that have occurred, by their first word.</summary>
    public IEnumerable<KeyValuePair<string, long>> Errors => _errors.Where(static pair => pair.Value > 0)
        .AggregateBy(static pair => pair.Key.Word, 0L, static (sum, pair) => sum + pair.Value, StringComparer.Ordinal)
        .OrderBy(static pair => pair.Key, StringComparer.Ordinal);

    /// <summary>Exports the memory that subscriptions use, and its limit.</summary>
    public void AddSubscriptions(Func<long> usedBytes, long maxBytes)
    {
        _meter.CreateObservableGauge("flotilla_redis_subscriptions_bytes", usedBytes, "By", "Memory of the pub/sub subscriptions.");
        _meter.CreateObservableGauge(
            "flotilla_redis_subscriptions_limit_bytes", () => maxBytes, "By",
            "Limit for the memory of subscriptions. Clients with many subscriptions are refused at 75 % of this limit.");
    }

    /// <summary>The counters of a command.</summary>
    public CommandCounts CountsOf(RedisCommand entry) => _commands[entry.Number];

    /// <summary>Counts calls of a command that arrived together and were answered together. The times are timestamps.</summary>
    public void CountCalls(ClientEnds ends, CommandEntry entry, int calls, long arrived, long answered)
    {
        _ = SampleAt(answered); // Keeps CallsPerSecond up to date.
        ref var counts = ref _commands[entry.Number];
        Interlocked.Add(ref counts.Calls, calls);
        Interlocked.Add(ref counts.Ticks, calls * (answered - arrived));
        var seconds = (double)(answered - arrived) / Machine.Current.TimestampFrequency;
        _durations[PortIndexOf(ends)][(int)entry.Class].Record(seconds, calls);
    }

    /// <summary>Counts an error.</summary>
    /// <param name="ends">The client.</param>
    /// <param name="word">The error's first word.</param>
    /// <param name="entry">The command that failed; null for none.</param>
    /// <param name="hasBegun">False if the command was refused before it began.</param>
    public void CountError(ClientEnds ends, string word, CommandEntry? entry, bool hasBegun)
    {
        // A script can make up any number of codes, and each would be a series of its own.
        var mayComeFromScript = entry is { Data.IsScript: true } or { Name: "exec" };
        if (mayComeFromScript && !MayHaveOwnSeries(PortOf(ends), word))
        {
            word = "ERR";
        }

        _errors.AddOrUpdate((PortOf(ends), word), 1, static (_, count) => count + 1);
        if (entry is not null)
        {
            ref var counts = ref _commands[entry.Number];
            Interlocked.Increment(ref hasBegun ? ref counts.Failed : ref counts.Rejected);
        }
    }

    /// <summary>Counts keys that were read.</summary>
    public void CountLookups(int hits, int misses)
    {
        Add(ref _hits, hits);
        Add(ref _misses, misses);
    }

    /// <summary>Counts bytes from a client.</summary>
    public void CountReceived(int bytes) => Add(ref _receivedBytes, bytes);

    /// <summary>Counts bytes to a client.</summary>
    public void CountSent(int bytes) => Add(ref _sentBytes, bytes);

    /// <summary>Creates the instruments for client-side caching.</summary>
    public void ObserveTracking(Func<TrackingCounts> counts)
    {
        _meter.CreateObservableGauge(
            "flotilla_redis_tracking_clients", () => counts().Clients, "{connection}", "Redis clients with CLIENT TRACKING on.");
        _meter.CreateObservableGauge(
            "flotilla_redis_tracking_bytes", () => counts().Bytes, "By", "Memory of the keys and prefixes that Redis clients track.");
        _meter.CreateObservableGauge(
            "flotilla_redis_tracking_limit_bytes", () => counts().MaxBytes, "By", "Maximum memory of tracked keys and prefixes.");
        _meter.CreateObservableCounter(
            "flotilla_redis_tracking_evictions_total", () => counts().Evictions, null,
            "Tracked keys that were invalidated without a change, because their memory was at its limit.");
        _meter.CreateObservableCounter(
            "flotilla_redis_tracking_flushes_total", () => counts().Flushes, null,
            "Times that all tracking clients were told to drop their caches, because the node may have missed changes.");
    }

    /// <inheritdoc/>
    public void Dispose() => _meter.Dispose();

    // The histograms of one port, in the order of CommandClass.
    private BatchHistogram[] CreateDurationHistograms(string port) =>
    [
        .. Enum.GetNames<CommandClass>().Select(kind => new BatchHistogram(
            _meter, "flotilla_redis_command_duration_seconds", "s",
            "Time from the arrival of a Redis command to its reply, by kind: read, write or other.",
            [new("kind", kind.ToLowerInvariant()), new("port", port)])),
    ];

    private static void Add(ref long counter, int count)
    {
        if (count > 0)
        {
            Interlocked.Add(ref counter, count);
        }
    }

    private static int PortIndexOf(ClientEnds ends) => ends.IsCluster ? 1 : 0;

    private static string PortOf(ClientEnds ends) => PortNames[PortIndexOf(ends)];

    // Whether an error code either has a series already, or looks like a code while the number of series is below its limit.
    private bool MayHaveOwnSeries(string port, string word)
    {
        if (_errors.ContainsKey((port, word)))
        {
            return true;
        }

        var looksLikeCode = word.Length is > 0 and <= LongestErrorCode && word.All(char.IsAsciiLetterUpper);
        return _errors.Count < MaxErrorCodes && looksLikeCode;
    }

    private static Measurement<long> Labeled(long value, string label, string text) =>
        new(value, new KeyValuePair<string, object?>(label, text));

    // Samples are taken when commands run, so an idle node does no work. If two seconds pass without a sample, the last second had no
    // commands.
    private RateSample SampleAt(long now)
    {
        var last = _sample;
        if (now - last.At >= Machine.Current.TimestampFrequency)
        {
            var (calls, seconds) = (Calls, Machine.Current.GetElapsedTime(last.At, now).TotalSeconds);
            var perSecond = seconds < 2 ? (long)((calls - last.Calls) / seconds) : 0;
            last = new RateSample(now, calls, perSecond);
            _sample = last;
        }

        return last;
    }

    private sealed record RateSample(long At, long Calls, long PerSecond);
}
