using System.Globalization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// The transaction that <c>TransactAsync</c> passes to your function (see <see cref="FlotillaTransactions"/>). It tracks reads, and buffers
/// writes until the function returns. Reading a key again returns the same record, or the value that this transaction has written.
/// Thread-safe.
/// </summary>
/// <remarks>
/// A transaction can have at most 1,000 reads, checks and writes in total, with 1 MiB of keys and written values. Beyond these limits, its
/// methods throw a <see cref="FlotillaException"/> with the code <c>too_large</c>.
/// </remarks>
public sealed class FlotillaTransaction
{
    private const int MaxSteps = 1000;
    private const int MaxBytes = 1 << 20;

    private readonly Lock _gate = new();
    private readonly Dictionary<FlotillaBytes, FlotillaRecord?> _read = [];
    private readonly Dictionary<FlotillaBytes, FlotillaRecord?> _written = [];
    private readonly List<AtomicStep> _writes = [];
    private readonly List<AtomicStep.Check> _required = [];

    // Increments that no read has seen yet. Only a read needs the counter's value, and only a read can conflict.
    private readonly Dictionary<FlotillaBytes, Int128> _added = [];
    private readonly IFlotillaDatabase _database;
    private readonly ReadAhead _ahead;
    private readonly CancellationToken _cancel;
    private int _bytes;
    private bool _hasEnded;

    internal FlotillaTransaction(IFlotillaDatabase database, ReadAhead ahead, CancellationToken cancel) =>
        (_database, _ahead, _cancel) = (database, ahead, cancel);

    /// <summary>The keys read from the database. Use this and the other internal properties only after <see cref="End"/>.</summary>
    internal IReadOnlyCollection<FlotillaBytes> ReadKeys => _read.Keys;

    /// <summary>The conditions that nothing read has changed.</summary>
    internal IEnumerable<AtomicStep> Checks =>
        _read.Select(static read => new AtomicStep.Check(read.Key, read.Value?.Version ?? RecordVersion.None));

    /// <summary>The conditions that the function has stated.</summary>
    internal IReadOnlyList<AtomicStep.Check> Required => _required;

    internal IReadOnlyList<AtomicStep> Writes => _writes;

    /// <summary>Whether the reads are known to be a consistent snapshot without a further check.</summary>
    internal bool SawOneMoment => _read.Count <= 1 || (_ahead.IsOneMoment && _read.Keys.All(_ahead.Records.ContainsKey));

    /// <summary>
    /// Reads a record. Returns null if the key does not exist. A record that this transaction has written has no version and no expiry time
    /// yet.
    /// </summary>
    public async Task<FlotillaRecord?> GetAsync(FlotillaBytes key) =>
        Note(key, IsKnown(key) ? null : await _database.GetAsync(key, _cancel).ConfigureAwait(false));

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
        FlotillaBytes[] all = [.. keys], unknown = [.. all.Distinct().Where(key => !IsKnown(key))];
        var records = unknown.Length <= MaxSteps ? await _database.GetManyAsync(unknown, _cancel).ConfigureAwait(false) : throw TooLarge();
        var fetched = unknown.Zip(records).ToDictionary();
        return Array.ConvertAll(all, key => Note(key, fetched.GetValueOrDefault(key)));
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
            _added[increment.Key] = _added.GetValueOrDefault(key) + delta;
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
    /// Throws <c>wrong_type</c> if the writes would turn a hash or collection that this run has read into a string: by a put over it, or by
    /// a move of its JSON to any key.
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

    private static string Sum(FlotillaRecord? counter, Int128 delta)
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

    private bool IsKnown(FlotillaBytes key)
    {
        lock (_gate)
        {
            ThrowIfEnded();
            return _written.ContainsKey(key) || _read.ContainsKey(key) || _ahead.Records.ContainsKey(key);
        }
    }

    /// <summary>The record that this run sees. The fetched one counts only if no other is known, so simultaneous reads agree.</summary>
    private FlotillaRecord? Note(FlotillaBytes key, FlotillaRecord? fetched)
    {
        lock (_gate)
        {
            if (!_written.TryGetValue(key, out var record) && !_read.TryGetValue(key, out record))
            {
                CountStep(key.Memory.Length);
                record = _ahead.Records.GetValueOrDefault(key, fetched);
                _read[key.ToArray()] = record;
            }

            if (_added.TryGetValue(key, out var delta))
            {
                record = new FlotillaRecord(key.ToArray(), Sum(record, delta), RecordVersion.None);
                _written[record.Key] = record;
                _added.Remove(key);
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
            _added.Remove(key);
        }
    }

    private void CountStep(int bytes)
    {
        ThrowIfEnded();
        _bytes += _read.Count + _required.Count + _writes.Count < MaxSteps && bytes <= MaxBytes - _bytes ? bytes : throw TooLarge();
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
