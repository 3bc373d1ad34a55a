using System.Buffers.Binary;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// The expiry times of a hash's fields during one command (docs/internals/collections.md). They are further elements of the hash's B+tree,
/// behind the fields: one section is ordered by field, and one by time. So the first TTL in a large hash rewrites none of its fields.
/// </summary>
/// <remarks>
/// <code>
/// by field = key: 0xFE  fieldKey          value: time
/// by time  = key: 0xFF  time  fieldKey    no value
/// head     = count:i64  latest:i64        empty while no field has a TTL
/// </code>
/// A field's key is that of <see cref="Members"/>. All numbers are big-endian, and <see cref="FieldTimer"/> converts the stored times.
/// <list type="number">
/// <item>A field is missing for all commands from its expiry time on, and so is a hash whose fields have all expired. Removing such fields
/// therefore changes no reply.</item>
/// <item>A command reports each expiry time that its result depends on (<see cref="IDataRecords.DependOn"/>).</item>
/// <item>The hash has a timer exactly while its head is not empty.</item>
/// </list>
/// </remarks>
internal sealed class FieldExpiries
{
    /// <summary>The first byte of the keys in the section that is ordered by field.</summary>
    public const byte ByField = 0xFE;

    private const byte ByTime = 0xFF;
    private const int FieldKeyAt = 1 + sizeof(long);

    private readonly DataRun _call;
    private readonly Collection _tree;
    private readonly FieldTimer? _timer;
    private readonly long _shiftMs;
    private long? _newTimerMs;
    private bool _isChanged;

    /// <summary>Opens the expiry times of a hash, which may have none yet.</summary>
    public FieldExpiries(DataRun call, Collection tree)
    {
        _call = call;
        _tree = tree;
        Count = CountIn(tree.Head.Span);
        _timer = Count > 0 ? FieldTimer.Require(call.Records, tree.RequireId().Span) : null;
        _shiftMs = _timer?.ShiftMs ?? 0;
    }

    /// <summary>The number of stored fields that have an expiry time. It may have passed.</summary>
    public long Count { get; private set; }

    /// <summary>The number of stored fields, including the expired ones.</summary>
    public long StoredFields => _tree.Count - (2 * Count);

    /// <summary>The index of the first element in the section that is ordered by time.</summary>
    private long FirstByTime => _tree.Count - Count;

    /// <summary>The <see cref="Count"/> in the head of a hash.</summary>
    public static long CountIn(ReadOnlySpan<byte> head) => head.IsEmpty ? 0 : BinaryPrimitives.ReadInt64BigEndian(head);

    /// <summary>Whether all fields of a hash have expired. Pass only a value that <see cref="RecordTypes.HasExpiringFields"/>.</summary>
    public static bool HaveAllExpired(IDataRecords records, ReadOnlyMemory<byte> value)
    {
        // A hash that has lost its timer counts as present, so that it can be deleted.
        if (Root.Read(value) is not { } root || root.ExpiringFields < root.Length
            || !records.TryFindTimer(FieldTimer.KeyOf(root.Id.Span), out var timer))
        {
            return false;
        }

        var latestMs = BinaryPrimitives.ReadInt64BigEndian(root.Head.Span[sizeof(long)..]) + FieldTimer.Read(in timer).ShiftMs;
        return HasPassed(records, latestMs);
    }

    /// <summary>The log time at which a field expires; 0 for never.</summary>
    public long TimeOf(byte[] fieldKey) =>
        Count > 0 && _tree.TryPeek(KeyByField(fieldKey), out var time) ? BinaryPrimitives.ReadInt64BigEndian(time) + _shiftMs : 0;

    public bool HasExpired(byte[] fieldKey) => TimeOf(fieldKey) is not 0 and var timeMs && HasPassed(_call.Records, timeMs);

    /// <summary>The number of fields that have expired, but are still stored.</summary>
    public long CountExpired()
    {
        if (Count == 0)
        {
            return 0;
        }

        // The result depends on the last field that has expired, and on the first that has not.
        var firstLive = _tree.RankOf(KeyByTime(_call.Records.LogTimeMs + 1, []));
        foreach (var element in _tree.Read(Math.Max(FirstByTime, firstLive - 1), firstLive + 1))
        {
            _call.Records.DependOn(TimeIn(element));
        }

        return firstLive - FirstByTime;
    }

    /// <summary>Prefetches the pages with the expiry times of some fields, and those that a new time goes into.</summary>
    public void Expect(byte[][] fieldKeys, long? newTimeMs = null)
    {
        if (Count == 0)
        {
            return;
        }

        _tree.Expect(Array.ConvertAll(fieldKeys, KeyByField));
        if (newTimeMs is { } timeMs)
        {
            _tree.Expect(Array.ConvertAll(fieldKeys, key => KeyByTime(timeMs, key)));
        }

        if (_call.Command.IsWrite)
        {
            _tree.Expect(Array.ConvertAll(fieldKeys, key => KeyByTime(TimeOf(key), key)));
        }
    }

    /// <summary>Gives a stored field an expiry time.</summary>
    public void Set(byte[] fieldKey, long timeMs)
    {
        _ = Clear(fieldKey);
        var keyByTime = KeyByTime(timeMs, fieldKey);
        _ = _tree.Set(KeyByField(fieldKey), keyByTime.AsSpan(1, sizeof(long)));
        _ = _tree.Set(keyByTime, []);
        Count++;
        _isChanged = true;

        // A timer that is too early does no harm. So a TTL that is extended again and again does not rewrite the timer.
        if (timeMs < (_newTimerMs ?? _timer?.DueMs ?? long.MaxValue))
        {
            _newTimerMs = timeMs;
        }
    }

    /// <summary>Removes the expiry time of a field. False if the field has none.</summary>
    public bool Clear(byte[] fieldKey)
    {
        var timeMs = TimeOf(fieldKey);
        if (timeMs != 0)
        {
            Remove(fieldKey, timeMs);
        }

        return timeMs != 0;
    }

    /// <summary>Removes expired fields, earliest first, until a limit is reached. Sets the timer for the next field.</summary>
    /// <param name="maxFields">The most fields to remove.</param>
    /// <param name="maxBytes">No further field is removed once the command has read this many bytes of pages.</param>
    public void RemoveExpired(int maxFields, int maxBytes)
    {
        var expired = _tree.Read(FirstByTime, FirstByTime + maxFields)
            .TakeWhile((element, index) => TimeIn(element) <= _call.Records.LogTimeMs && (index == 0 || _call.ReadBytes < maxBytes))
            .Select(element => (FieldKey: element.Key[FieldKeyAt..].ToArray(), TimeMs: TimeIn(element)))
            .ToList();
        _tree.Expect([.. expired.SelectMany(static field => new[] { field.FieldKey, KeyByField(field.FieldKey) })]);
        foreach (var (fieldKey, timeMs) in expired)
        {
            Remove(fieldKey, timeMs);
            _ = _tree.Remove(fieldKey);
            if (_call.ReadBytes >= maxBytes)
            {
                break;
            }
        }

        _newTimerMs = Count > 0 ? TimeIn(_tree[FirstByTime]) : null;
    }

    /// <summary>Writes the head and the timer, if they have changed.</summary>
    public void Save()
    {
        if (_isChanged)
        {
            _tree.Head = Count == 0 ? default(ReadOnlyMemory<byte>) : EncodeHead();
        }

        var records = _call.Writable;
        if (Count == 0 && _timer is { } obsolete)
        {
            records.PutHidden(FieldTimer.KeyOf(_tree.RequireId().Span), default, expiresAtMs: 0, obsolete.Bytes);
        }
        else if (Count > 0 && _newTimerMs is { } dueMs)
        {
            new FieldTimer(dueMs, _shiftMs, records.FullKeyOf(_tree.Name)).Save(records, _tree.RequireId().Span, _timer?.Bytes ?? 0);
        }
    }

    private static bool HasPassed(IDataRecords records, long timeMs)
    {
        records.DependOn(timeMs);
        return timeMs <= records.LogTimeMs;
    }

    private static byte[] KeyByField(byte[] fieldKey) => [ByField, .. fieldKey];

    private byte[] KeyByTime(long timeMs, ReadOnlySpan<byte> fieldKey)
    {
        var key = new byte[FieldKeyAt + fieldKey.Length];
        key[0] = ByTime;
        BinaryPrimitives.WriteInt64BigEndian(key.AsSpan(1), timeMs - _shiftMs);
        fieldKey.CopyTo(key.AsSpan(FieldKeyAt));
        return key;
    }

    private long TimeIn(Element byTime) => BinaryPrimitives.ReadInt64BigEndian(byTime.Key.Span[1..]) + _shiftMs;

    private void Remove(byte[] fieldKey, long timeMs)
    {
        _ = _tree.Remove(KeyByField(fieldKey));
        _ = _tree.Remove(KeyByTime(timeMs, fieldKey));
        Count--;
        _isChanged = true;
    }

    private byte[] EncodeHead()
    {
        var head = new byte[2 * sizeof(long)];
        BinaryPrimitives.WriteInt64BigEndian(head, Count);
        BinaryPrimitives.WriteInt64BigEndian(head.AsSpan(sizeof(long)), TimeIn(_tree[_tree.Count - 1]) - _shiftMs);
        return head;
    }
}
