using System.Globalization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// The transaction that <c>TransactAsync</c> passes to your function (see <see cref="FlotillaTransactions"/>). It tracks reads, and buffers
/// writes until the function returns. Reading a key again returns the same record, or the value that this transaction has written.
/// Thread-safe.
/// </summary>
/// <remarks>
/// <para>Concurrency control is optimistic. Reads take no locks. The commit checks that the records that were read still have the same
/// versions, and if one has changed, the function is called again with a new transaction. Each such call is a run.</para>
/// <para>A transaction can have at most 1,000 reads, checks and writes in total, with 1 MiB of keys and written values. Beyond these
/// limits, its methods throw a <see cref="FlotillaException"/> with the code <c>too_large</c>.</para>
/// </remarks>
public sealed class FlotillaTransaction
{
    private const int MaxSteps = 1000;
    private const int MaxBytes = 1 << 20;

    private readonly Lock _gate = new();

    // The read set: each record as the database returned it. Null means that the key did not exist.
    private readonly Dictionary<FlotillaBytes, FlotillaRecord?> _read = [];

    // What this run has written to each key, so that the run reads its own writes. Null means that it has deleted the key.
    private readonly Dictionary<FlotillaBytes, FlotillaRecord?> _written = [];

    // The sum of the increments of each counter since this run last read or wrote it. Increment does not fetch the counter, because that
    // would add the counter to the read set and cause conflicts. The sum is applied to the value only if the function reads the counter.
    private readonly Dictionary<FlotillaBytes, Int128> _unreadIncrements = [];

    private readonly List<AtomicStep> _writes = []; // What the commit sends, in the order of the calls.
    private readonly List<AtomicStep.Check> _required = [];
    private readonly IFlotillaDatabase _database;
    private readonly ReadAhead _prefetched; // Fresh copies of the records that the previous run read; empty in the first run.
    private readonly CancellationToken _cancel;
    private int _bytes;
    private bool _hasEnded;

    internal FlotillaTransaction(IFlotillaDatabase database, ReadAhead ahead, CancellationToken cancel) =>
        (_database, _prefetched, _cancel) = (database, ahead, cancel);

    /// <summary>The keys read from the database. Use this and the other internal properties only after <see cref="End"/>.</summary>
    internal IReadOnlyCollection<FlotillaBytes> ReadKeys => _read.Keys;

    /// <summary>One version check for each record that was read. If a check fails at the commit, the run has a conflict.</summary>
    internal IEnumerable<AtomicStep> Checks =>
        _read.Select(static read => new AtomicStep.Check(read.Key, read.Value?.Version ?? RecordVersion.None));

    /// <summary>The conditions that the function has added with <see cref="Check"/>. If one fails, there is no retry.</summary>
    internal IReadOnlyList<AtomicStep.Check> Required => _required;

    /// <summary>The buffered writes, in the order in which the function made them.</summary>
    internal IReadOnlyList<AtomicStep> Writes => _writes;

    /// <summary>
    /// Whether the reads are known to be a consistent snapshot without a further check. That is so if at most one key was read, or if all
    /// keys came from a prefetch that was itself a snapshot.
    /// </summary>
    internal bool SawOneMoment => _read.Count <= 1 || (_prefetched.IsOneMoment && _read.Keys.All(_prefetched.Records.ContainsKey));

    /// <summary>
    /// Reads a record. Returns null if the key does not exist. A record that this transaction has written has no version and no expiry time
    /// yet.
    /// </summary>
    public async Task<FlotillaRecord?> GetAsync(FlotillaBytes key)
    {
        var fetched = IsAvailableLocally(key) ? null : await _database.GetAsync(key, _cancel).ConfigureAwait(false);
        return TrackRead(key, fetched);
    }

    /// <summary>Reads a value and deserializes it from JSON. Returns the default value of the type if the key does not exist.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis collection, or a hash with fields that are not
    /// UTF-8.</exception>
    public async Task<T?> GetAsync<T>(FlotillaBytes key, JsonTypeInfo<T> type) =>
        await GetAsync(key).ConfigureAwait(false) is { } record ? record.Content().As(type) : default;

    /// <summary>Reads a value as a UTF-8 string. Returns null if the key does not exist.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record is a Redis collection, or a hash with fields that are not
    /// UTF-8.</exception>
    public async Task<string?> GetStringAsync(FlotillaBytes key) => (await GetAsync(key).ConfigureAwait(false))?.Content().ToString();

    /// <summary>
    /// Reads several records, which is faster than reading them one by one. The result is in the order of the keys, with null for each key
    /// that does not exist.
    /// </summary>
    public async Task<IReadOnlyList<FlotillaRecord?>> GetManyAsync(IEnumerable<FlotillaBytes> keys)
    {
        FlotillaBytes[] all = [.. keys];
        FlotillaBytes[] toFetch = [.. all.Distinct().Where(key => !IsAvailableLocally(key))];
        if (toFetch.Length > MaxSteps)
        {
            throw TooLarge();
        }

        var records = await _database.GetManyAsync(toFetch, _cancel).ConfigureAwait(false);
        var fetched = toFetch.Zip(records).ToDictionary();
        return Array.ConvertAll(all, key => TrackRead(key, fetched.GetValueOrDefault(key)));
    }

    /// <inheritdoc cref="GetManyAsync(IEnumerable{FlotillaBytes})"/>
    public Task<IReadOnlyList<FlotillaRecord?>> GetManyAsync(IEnumerable<string> keys) =>
        GetManyAsync(keys.Select(static key => (FlotillaBytes)key));

    /// <summary>
    /// Writes a value when the transaction commits. If <c>keepExpiry</c> is true and the record already has an expiry time, that time is
    /// kept. Otherwise <c>timeToLive</c> applies, and null means that the record does not expire.
    /// </summary>
    public void Put(FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null, bool keepExpiry = false)
    {
        var record = new FlotillaRecord(key.ToArray(), value.ToStore().ToArray(), RecordVersion.None);
        Write(record.Key, record, new AtomicStep.Put(record.Key, record.Value, timeToLive) { KeepExpiry = keepExpiry });
    }

    /// <summary>
    /// Serializes a value as JSON, and writes it when the transaction commits. If <c>keepExpiry</c> is true and the record already has an
    /// expiry time, that time is kept. Otherwise <c>timeToLive</c> applies, and null means that the record does not expire.
    /// </summary>
    public void Put<T>(FlotillaBytes key, T value, JsonTypeInfo<T> type, TimeSpan? timeToLive = null, bool keepExpiry = false) =>
        Put(key, FlotillaBytes.Json(value, type), timeToLive, keepExpiry);

    /// <summary>Deletes a record when the transaction commits. Does nothing if the key does not exist.</summary>
    public void Delete(FlotillaBytes key)
    {
        var delete = new AtomicStep.Delete(key.ToArray());
        Write(delete.Key, record: null, delete);
    }

    /// <summary>
    /// Increments a counter when the transaction commits. A counter is a 64-bit integer stored as decimal text, and a missing key counts as
    /// 0. Concurrent writes to the counter cause no conflict unless the transaction also reads it.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="delta">The number to add.</param>
    /// <param name="timeToLive">The time to live that the counter receives if it has no expiry time yet. Null sets no expiry time.</param>
    public void Increment(FlotillaBytes key, long delta = 1, TimeSpan? timeToLive = null)
    {
        var increment = new AtomicStep.Increment(key.ToArray(), delta) { TimeToLive = timeToLive };
        lock (_gate)
        {
            CountStep(key.Memory.Length);
            _writes.Add(increment);
            _unreadIncrements[increment.Key] = _unreadIncrements.GetValueOrDefault(key) + delta;
        }
    }

    /// <summary>
    /// Enqueues a job when the transaction commits. Against the transaction's limit, a job counts as one write, or as three writes if it
    /// has an ID.
    /// </summary>
    /// <param name="queue">The queue.</param>
    /// <param name="payload">The job's data; at most 256 KiB as JSON.</param>
    /// <param name="delay">How long the job waits before it can run, by the cluster's clock. A negative delay counts as none.</param>
    /// <param name="id">An ID of at most 200 characters that prevents duplicates; null for none. If the queue has accepted a job with this
    /// ID before, the job is skipped and the other writes still commit. An ID is kept until 24 hours after its job was due.</param>
    public void Enqueue<T>(JobQueue<T> queue, T payload, TimeSpan delay = default, string? id = null)
    {
        ArgumentNullException.ThrowIfNull(queue);
        var job = queue.StepFor(payload, delay, id);
        lock (_gate)
        {
            CountStep(job.Payload.Memory.Length);
            _writes.Add(job);
        }
    }

    /// <summary>
    /// Requires that the record has the specified version at commit time, before this transaction's writes are applied. Pass
    /// <see cref="RecordVersion.None"/> to require that the key does not exist. If the check fails, nothing is written, the transaction is
    /// not retried, and <c>TransactAsync</c> throws a <see cref="FlotillaException"/> with the code <c>version_mismatch</c>.
    /// </summary>
    public void Check(FlotillaBytes key, RecordVersion version)
    {
        lock (_gate)
        {
            CountStep(key.Memory.Length);
            _required.Add(new AtomicStep.Check(key.ToArray(), version));
        }
    }

    /// <summary>
    /// Requires that the key does not exist at commit time. If it exists, nothing is written, the transaction is not retried, and
    /// <c>TransactAsync</c> throws a <c>FlotillaException</c> with the code <c>version_mismatch</c>.
    /// </summary>
    public void CheckAbsent(FlotillaBytes key) => Check(key, RecordVersion.None);

    /// <summary>Refuses further reads and writes, which the commit would miss.</summary>
    internal void End()
    {
        lock (_gate)
        {
            _hasEnded = true;
        }
    }

    /// <summary>
    /// Protects Redis hashes and collections from being turned into strings by accident. A read returns such a record as JSON, but a put
    /// always stores a string. So this throws <c>wrong_type</c> if the run has read such a record, and then has either overwritten it
    /// without deleting it, or deleted it and put its JSON under any key.
    /// </summary>
    internal void ThrowIfTypeIsLost()
    {
        foreach (var record in _read.Values)
        {
            if (record?.Type is null || !_written.ContainsKey(record.Key))
            {
                continue;
            }

            var isDeleted = _writes.Contains(new AtomicStep.Delete(record.Key));
            var isMoved = _written.Values.Any(written => written is not null && written.Value == record.Value);
            if (!isDeleted || isMoved)
            {
                throw WrongType.Of(record);
            }
        }
    }

    private static FlotillaException TooLarge() => new(
        CallOutcome.Failed,
        "too_large",
        $"too_large: A transaction has at most {MaxSteps} reads and writes together, and {MaxBytes} bytes of keys and written values.");

    private static string IncrementedValue(FlotillaRecord? counter, Int128 delta)
    {
        var value = 0L;
        var isNumber = counter is null
            || long.TryParse(counter.PlainValue().Memory.Span, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out value);
        var sum = value + delta;
        return isNumber && sum >= long.MinValue && sum <= long.MaxValue
            ? sum.ToString(CultureInfo.InvariantCulture)
            : throw new FlotillaException(
                CallOutcome.Failed, "bad_request", "bad_request: The value is not a decimal 64-bit integer, or the increment overflows.");
    }

    private bool IsAvailableLocally(FlotillaBytes key)
    {
        lock (_gate)
        {
            ThrowIfEnded();
            return _written.ContainsKey(key) || _read.ContainsKey(key) || _prefetched.Records.ContainsKey(key);
        }
    }

    /// <summary>
    /// Returns the record that this run sees for a key: its own write, else the result of its earlier read, else the prefetched record,
    /// else <paramref name="fetched"/>. So concurrent reads of one key agree. A first read adds the key to the read set, and increments
    /// that the run has made are applied to the result.
    /// </summary>
    private FlotillaRecord? TrackRead(FlotillaBytes key, FlotillaRecord? fetched)
    {
        lock (_gate)
        {
            if (!_written.TryGetValue(key, out var record) && !_read.TryGetValue(key, out record))
            {
                CountStep(key.Memory.Length);
                record = _prefetched.Records.GetValueOrDefault(key, fetched);
                _read[key.ToArray()] = record;
            }

            if (_unreadIncrements.TryGetValue(key, out var delta))
            {
                record = new FlotillaRecord(key.ToArray(), IncrementedValue(record, delta), RecordVersion.None);
                _written[record.Key] = record;
                _unreadIncrements.Remove(key);
            }

            return record;
        }
    }

    private void Write(FlotillaBytes key, FlotillaRecord? record, AtomicStep step)
    {
        lock (_gate)
        {
            CountStep(key.Memory.Length + (record?.Value.Memory.Length ?? 0));
            _writes.Add(step);
            _written[key] = record;
            _unreadIncrements.Remove(key);
        }
    }

    // Counts one read, check or write, and its bytes, against the limits of a transaction.
    private void CountStep(int bytes)
    {
        ThrowIfEnded();
        var steps = _read.Count + _required.Count + _writes.Count;
        if (steps >= MaxSteps || bytes > MaxBytes - _bytes)
        {
            throw TooLarge();
        }

        _bytes += bytes;
    }

    private void ThrowIfEnded()
    {
        _cancel.ThrowIfCancellationRequested();
        if (_hasEnded)
        {
            throw new InvalidOperationException("The transaction has ended. Use it only inside its function, and await each read.");
        }
    }
}
