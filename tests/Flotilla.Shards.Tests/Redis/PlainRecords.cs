using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Records in a dictionary, at a time that the test sets.</summary>
internal sealed class PlainRecords : IWritableRecords
{
    private readonly SortedDictionary<ReadOnlyMemory<byte>, Record> _records = new(BytewiseOrder.Instance);
    private ulong _writes;
    private ReadOnlyMemory<byte>[]? _declared;

    public long NowMs { get; set; } = 1_700_000_000_000;

    public int MaxValueBytes { get; set; } = 1 << 20;

    public bool HasCollections { get; init; } = true;

    /// <summary>The reply to a command as RESP3.</summary>
    public ReadOnlyMemory<byte> Run(params ReadOnlyMemory<byte>[] arguments)
    {
        var command = DataCommand.Find(arguments[0].Span) ?? throw new ArgumentException("There is no such command.", nameof(arguments));
        var call = new DataRun(this);
        if (!command.Accepts(arguments.Length))
        {
            call.Reply.Begin(int.MaxValue);
            call.Reply.Error(DataErrors.WrongCount(command.Name));
        }
        else
        {
            _declared = [.. command.KeysOf(arguments)];
            Assert.Equal(RunOutcome.Done, call.Run(command, arguments, int.MaxValue));
            _declared = null;
        }

        return call.Reply.Last;
    }

    public bool TryFind(ReadOnlyMemory<byte> key, out Record record) =>
        _records.TryGetValue(Declared(key), out record) && !LogTime.IsExpired(record.ExpiresAtMs, NowMs);

    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs) =>
        _records[Declared(key)] = new Record(key, value, new Version(1, 0, ++_writes, 0), expiresAtMs);

    public void Remove(ReadOnlyMemory<byte> key) => _records.Remove(Declared(key));

    public void PutRoot(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs)
    {
        Remove(key);
        if (!value.IsEmpty)
        {
            Put(key, value, expiresAtMs);
        }
    }

    public List<ReadOnlyMemory<byte>> AllKeys() => throw new NotSupportedException("These records are no database.");

    public void PutHidden(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs, int oldBytes) =>
        throw new NotSupportedException("These records have no pages.");

    public bool TryOpenInPlace(ReadOnlySpan<byte> key, out int handle) => throw new NotSupportedException("These records have no pages.");

    public byte[] NewId(ReadOnlyMemory<byte> key) => throw new NotSupportedException("These records have no pages.");

    public void Undo()
    {
    }

    // A replica fetches only the keys that a command declares.
    private ReadOnlyMemory<byte> Declared(ReadOnlyMemory<byte> key)
    {
        Assert.Contains(_declared ?? [key], declared => declared.Span.SequenceEqual(key.Span));
        return key;
    }
}
