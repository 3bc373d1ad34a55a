using Flotilla.Primitives;
using Flotilla.Registers;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// Encodes persists (<see cref="RegisterRecordCodec"/>) into one reused buffer, for callers that copy the bytes to disk
/// at once. One thread at a time.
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
