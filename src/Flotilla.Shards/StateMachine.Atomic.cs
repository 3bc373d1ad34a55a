using Flotilla.Data;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <content>Atomic batches. A batch writes into <see cref="_changes"/> first, and its commands read there first, by
/// the same code as other commands. If the batch fails, these changes are dropped.</content>
public sealed partial class StateMachine
{
    internal static readonly Comparer<ReadOnlyMemory<byte>> ByKey =
        Comparer<ReadOnlyMemory<byte>>.Create(static (a, b) => a.Span.SequenceCompareTo(b.Span));

    private readonly List<Command> _inner = [];
    private readonly byte[] _number = new byte[20]; // "-9223372036854775808"

    private readonly ChangeSet _changes;
    private bool _isUndecided; // An atomic batch runs.

    private CommandResult ExecuteAll(in Command batch, Version version)
    {
        CommandCodec.DecodeInner(batch.Value, _inner);
        var results = new EncodedWriter(_inner.Count);
        CommandResult? failed = null;
        _isUndecided = true;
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

        _isUndecided = false;
        _inner.Clear(); // Releases the payload.
        if (failed is { } failure)
        {
            _changes.Clear();
            return failure;
        }

        Decide(version);
        return new CommandResult(ResultCode.Ok, version, results.ToArray());
    }

    // Writes the changes to the records.
    private void Decide(Version version)
    {
        foreach (var (key, record, wasWritten, isNew) in _changes.Take())
        {
            if (HiddenRange.Contains(key.Span))
            {
                WriteHidden(key.Span, record, isNew);
            }
            else if (record is { } written)
            {
                _ = Write(key, written.Value, version, ExpiryThere(key), written.ExpiresAtMs);
            }
            else if (TryFind(key, out var removed))
            {
                _ = Remove(key, in removed);
            }
            else if (wasWritten)
            {
                MissingKeys.Note(key.Span, version, Entry.Index);
            }
        }

        _changes.Clear();
    }
}
