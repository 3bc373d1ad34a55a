using System.Buffers.Text;
using System.Globalization;
using System.Security.Cryptography;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>
/// Chooses the idempotency keys of writes, so that a write without an answer can be retried and still takes effect only once. In this
/// class, "key" means the idempotency key unless it says "record". Thread-safe.
/// </summary>
/// <remarks>
/// <para>A shard in mode raft, sync or chain has a log, and accepts keys that this client generates (<c>flotilla:log:</c> in
/// docs/clients/retries.md). Such a key names a stretch: the period in which the record's slot has had its current shard and mode. So the
/// shard can tell what became of the write even after a switch of mode. A key also has an end time, after which it is refused.</para>
/// <para>In the modes quorum and async, the shard issues the keys itself, for puts and deletes without a condition, and refuses all other
/// writes. Those other writes still get a generated key, because the mode may have changed by the time that they arrive.</para>
/// </remarks>
internal sealed class WriteKeys
{
    private const string LogKeyPrefix = "flotilla:log:";

    // Keys with this mark may fill only a part of a shard's table (docs/clients/retries.md).
    private const string BulkMark = "flotilla-bulk:";

    // A key expires at its call's deadline plus this tolerance, by the shard's clock (the log time), which the client can only estimate.
    // If the estimate is too far off, the shard refuses the key and reports its time. An attempt with an expired key is never executed.
    private static readonly TimeSpan LogTimeTolerance = TimeSpan.FromSeconds(10);

    // The lifetime of its keys limits the rate of a bulk client. Such a client follows the shards' time, so it needs less tolerance.
    private static readonly TimeSpan BulkTolerance = TimeSpan.FromSeconds(2);

    // Shards keep keys for an hour at most. A write that is in doubt for longer than this stays in doubt.
    private static readonly TimeSpan LongestValidity = TimeSpan.FromMinutes(50);

    private readonly string _prefix;
    private readonly Func<long> _utcMs;
    private readonly SlotStretches _stretches = new();
    private readonly bool _isEnabled;
    private readonly TimeSpan _validFor;
    private readonly string _parameters; // What follows each key in the header, up to the digits of its end time.
    private long _lastNumber;
    private long _logTimeAheadMs; // How far the shards' clock, the log time, is ahead of this machine's clock.

    /// <summary>Creates the keys of one client.</summary>
    /// <param name="options">The timeout of calls, and whether writes have keys at all.</param>
    /// <param name="prefix">The beginning of every key, unique to this client; null for a random one.</param>
    /// <param name="utcMs">The wall clock, in milliseconds since the Unix epoch; null for that of the options.</param>
    public WriteKeys(FlotillaClientOptions options, string? prefix = null, Func<long>? utcMs = null)
    {
        _prefix = (options.IsBulk ? BulkMark : "") + (prefix ?? Base64Url.EncodeToString(RandomNumberGenerator.GetBytes(9)));
        _utcMs = utcMs ?? options.TimeProvider.UtcMs;
        _isEnabled = options.ExactlyOnce;
        var tolerance = options.IsBulk ? BulkTolerance : LogTimeTolerance;
        _validFor = (options.Timeout < LongestValidity ? options.Timeout : LongestValidity) + tolerance;
        var lifeSeconds = (long)Math.Ceiling((_validFor + LogTimeTolerance).TotalSeconds);
        _parameters = string.Create(CultureInfo.InvariantCulture, $";life={lifeSeconds};until=");
    }

    /// <summary>Adds a new key to the request. Returns it unchanged if it has one, is no write, or its shard issues the keys.</summary>
    public KvRequest WithNew(KvRequest request)
    {
        var needsKey = _isEnabled && request is { IsWrite: true, IsAdministrative: false, IdempotencyKey: null };
        if (!needsKey)
        {
            return request;
        }

        var shardIssuesKey = IsIssuable(request) && _stretches.Issues(request.Key.Span);
        return shardIssuesKey ? request : request with { IdempotencyKey = Generate(request) };
    }

    /// <summary>Whether the record's shard issues the keys for writes, as far as known.</summary>
    public bool IsIssuedFor(ReadOnlySpan<byte> key) => _isEnabled && _stretches.Issues(key);

    /// <summary>Extends the end time of the request's key, by the shard's clock.</summary>
    public KvRequest WithLaterEnd(KvRequest request, long logTimeMs)
    {
        LearnTime(logTimeMs);
        var key = request.IdempotencyKey!;
        var bareKey = key.AsSpan(0, key.IndexOf(';', StringComparison.Ordinal));
        return request with { IdempotencyKey = string.Create(CultureInfo.InvariantCulture, $"{bareKey}{_parameters}{EndTimeMs}") };
    }

    /// <summary>Stores the time of a shard's clock.</summary>
    public void LearnTime(long logTimeMs) => Volatile.Write(ref _logTimeAheadMs, logTimeMs - _utcMs());

    /// <summary>Whether the client must first request a key from the shard.</summary>
    public bool MustBeIssued(KvRequest request) => _isEnabled && request.IdempotencyKey is null && IsIssuable(request);

    /// <summary>
    /// Adds the key that the shard has issued; null for none. If the shard has a log, only the stretch of its key is used: the
    /// client then generates a key of its own, which has a shorter lifetime.
    /// </summary>
    public KvRequest WithIssued(KvRequest request, string? issued)
    {
        if (issued is null || !issued.StartsWith(LogKeyPrefix, StringComparison.Ordinal))
        {
            return request with { IdempotencyKey = issued };
        }

        // Such a key has the form flotilla:log:STRETCH:REST.
        Learn(request, issued[LogKeyPrefix.Length..].Split(':')[0]);
        return request with { IdempotencyKey = Generate(request) };
    }

    /// <summary>Whether a shard in mode quorum or async issues a key for this write.</summary>
    public static bool IsIssuable(KvRequest request) =>
        request is { IsWrite: true, Path: null, IfMatch: null, IfAbsent: false, KeepsExpiry: false, Method: "PUT" or "DELETE" };

    /// <summary>Stores whether the record's shard is in mode quorum or async; null if the answer does not say.</summary>
    public void Note(KvRequest request, bool? isRegisterMode)
    {
        if (isRegisterMode is { } issues && request.Path is null)
        {
            _stretches.Note(request.Key.Span, issues);
        }
    }

    /// <summary>Stores the stretch that a refusal has named; null if it named none.</summary>
    public void Learn(KvRequest request, string? stretch)
    {
        if (stretch is not null && request.Path is null)
        {
            _stretches.Learn(request.Key.Span, stretch);
        }
    }

    /// <summary>The end time of a key that is generated now, by the shard's clock.</summary>
    private long EndTimeMs => _utcMs() + Volatile.Read(ref _logTimeAheadMs) + (long)_validFor.TotalMilliseconds;

    private string Generate(KvRequest request)
    {
        var number = Interlocked.Increment(ref _lastNumber);

        // A request with its own path, such as a batch, is not about one record, so its key names no stretch.
        if (request.Path is not null)
        {
            return string.Create(CultureInfo.InvariantCulture, $"{_prefix}{number:x}{_parameters}{EndTimeMs}");
        }

        var (slotEpoch, modeEpoch) = _stretches.ForKeys(request.Key.Span);
        return string.Create(
            CultureInfo.InvariantCulture, $"{LogKeyPrefix}{slotEpoch}.{modeEpoch}:{_prefix}{number:x}{_parameters}{EndTimeMs}");
    }
}
