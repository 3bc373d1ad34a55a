using Flotilla.Primitives;
using Flotilla.Registers;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// Encodes what a replica must write to its disk in the modes quorum and async (<see cref="RegisterRecordCodec"/>). It reuses one buffer,
/// so it suits callers that copy the bytes at once. A <em>persist</em> is a group of records that is written as one unit. One thread at a
/// time.
/// </summary>
public sealed class RegisterRecordWriter
{
    private const int RetainedBytes = 4 << 20;

    private EncodedWriter _writer = new(64 << 10);

    /// <summary>Encodes the records of one persist. The bytes are valid until the next call.</summary>
    public ReadOnlyMemory<byte> Encode(IReadOnlyList<RegisterRecord> records)
    {
        ArgumentNullException.ThrowIfNull(records);
        ArgumentOutOfRangeException.ThrowIfZero(records.Count, nameof(records));
        if (_writer.Length > RetainedBytes)
        {
            _writer = new EncodedWriter(64 << 10); // Don't keep a large buffer after one large persist.
        }

        _writer.Clear();
        RegisterRecordCodec.Encode(records, _writer);
        return _writer.Written;
    }
}
