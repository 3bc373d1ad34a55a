using Flotilla.Data;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <content>Atomic batches. A batch writes into <see cref="_undecided"/> first, and its commands read there first, by
/// the same code as other commands. If the batch fails, these changes are dropped.</content>
public sealed partial class StateMachine
{
    internal static readonly Comparer<ReadOnlyMemory<byte>> ByKey =
        Comparer<ReadOnlyMemory<byte>>.Create(static (a, b) => a.Span.SequenceCompareTo(b.Span));

    private readonly List<Command> _inner = [];
    private readonly byte[] _number = new byte[20]; // "-9223372036854775808"

    // The changes of the current batch by key; a null record is a delete. Null while no batch runs.
    private SortedDictionary<ReadOnlyMemory<byte>, Record?>? _undecided;

    private CommandResult ExecuteAll(in Command batch, Version version)
    {
        CommandCodec.DecodeInner(batch.Value, _inner);
        var results = new EncodedWriter(_inner.Count);
        CommandResult? failed = null;
        _undecided = new SortedDictionary<ReadOnlyMemory<byte>, Record?>(ByKey);
        for (var index = 0; index < _inner.Count && failed is null; index++)
        {
            var result = Execute(_inner[index], version, wanted: true);
            if (result.Code is ResultCode.Ok or ResultCode.NotFound)
            {
                AtomicBatch.Write(results, in result);
            }
            else
            {
                failed = AtomicBatch.Failed(in result, index);
            }
        }

        _inner.Clear(); // Releases the payload.
        if (failed is { } failure)
        {
            _undecided = null;
            return failure;
        }

        Decide(version);
        return new CommandResult(ResultCode.Ok, version, results.ToArray());
    }

    // Writes the changes to the records.
    private void Decide(Version version)
    {
        var changes = _undecided!;
        _undecided = null;
        foreach (var (key, record) in changes)
        {
            if (record is { } written)
            {
                _ = Write(key, written.Value, version, ExpiryThere(key), written.ExpiresAtMs);
            }
            else if (TryFind(key, out var removed))
            {
                _ = Remove(key, in removed);
            }
        }
    }
}
