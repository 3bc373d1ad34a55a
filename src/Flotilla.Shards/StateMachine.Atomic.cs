using Flotilla.Data;
using Flotilla.Shards.Transactions;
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
        var (others, own, written) = (_step?.Results ?? [], 0, _step is null ? version : Version.None);
        for (var index = 0; index < Math.Max(others.Count, _inner.Count) && failed is null; index++)
        {
            var result = others.ElementAtOrDefault(index) ?? Execute(_inner[own], VersionFor(_inner[own++].Key, version), wanted: true);
            if (result.Code is ResultCode.Ok or ResultCode.NotFound)
            {
                AtomicBatch.Write(results, in result, ref written);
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

    // Writes the changes to the records, or keeps them for a part.
    private void Decide(Version version)
    {
        if (_step is { MakesPart: true })
        {
            _prepared = _prepared! with { Changes = [.. _changes.Take().Select(Part.Copy)] };
        }
        else
        {
            foreach (var change in _changes.Take())
            {
                Write(in change, version);
            }
        }

        _changes.Clear();
    }

    private void Write(in ChangeSet.Change change, Version version)
    {
        var (key, record, wasWritten, isNew) = change;
        _budget.SpendOnChange(change);
        version = VersionFor(key, version);
        if (HiddenRange.Contains(key.Span))
        {
            WriteHidden(key.Span, record is { } page ? page with { Version = version } : null, isNew);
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
}
