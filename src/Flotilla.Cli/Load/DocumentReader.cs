using System.Text;
using System.Text.Json;

namespace Flotilla.Cli.Load;

/// <summary>
/// Reads the records of a JSON document: a list of objects, an object with such a list as its <c>kvs</c> (etcd), or objects
/// that take several lines each.
/// </summary>
internal sealed class DocumentReader(InputText text) : RecordReader
{
    private static readonly JsonReaderOptions Options = new()
    {
        AllowMultipleValues = true,
        AllowTrailingCommas = true,
        CommentHandling = JsonCommentHandling.Skip,
    };

    private byte[] _buffer = new byte[64 << 10];

    // The unconsumed bytes are those from _start to _end in the buffer.
    private int _start;
    private int _end;
    private bool _inputHasEnded;
    private JsonReaderState _state = new(Options);
    private long _recordCount;
    private bool _isPartialExport;

    private enum Found
    {
        NeedsMoreInput,
        Record,
        End,
    }

    /// <inheritdoc/>
    public override string Form => text.Encoding + ", JSON";

    /// <inheritdoc/>
    public override string Unit => "record";

    /// <inheritdoc/>
    public override IEnumerable<string> Remarks =>
        _isPartialExport ? [.. base.Remarks, "etcd had more records than the file has (\"more\": true); its export was made with a limit"]
        : base.Remarks;

    /// <summary>
    /// Judges by its first bytes whether a text is JSON, and whether each line holds one record. The first character can't decide this,
    /// because a key in a tab-separated file may also begin with <c>{</c> or <c>[</c>.
    /// </summary>
    public static (bool IsJson, bool HasRecordOnEachLine) DetectFormat(ReadOnlySpan<byte> head)
    {
        var trimmed = head.TrimStart(" \t\r\n"u8);
        var reader = new Utf8JsonReader(trimmed, isFinalBlock: false, new JsonReaderState(Options));
        try
        {
            if (!reader.Read() || reader.TokenType is not (JsonTokenType.StartObject or JsonTokenType.StartArray))
            {
                // Without a first token that opens an object or a list, only a text of nothing but the opening bracket counts as JSON.
                return (IsJson: trimmed is [(byte)'{' or (byte)'['], HasRecordOnEachLine: false);
            }

            if (reader.TokenType == JsonTokenType.StartArray)
            {
                var isListOfObjects = !reader.Read() || reader.TokenType is JsonTokenType.StartObject or JsonTokenType.EndArray;
                return (IsJson: isListOfObjects, HasRecordOnEachLine: false);
            }

            if (reader.Read() && IsWrapper(reader))
            {
                return (IsJson: true, HasRecordOnEachLine: false);
            }
        }
        catch (JsonException)
        {
            return (IsJson: false, HasRecordOnEachLine: true);
        }

        // The text begins with a record. If that record ends on its first line, the text is taken for JSON lines.
        var end = trimmed.IndexOfAny("\r\n"u8);
        return (IsJson: true, HasRecordOnEachLine: end < 0 || !IsTruncated(trimmed[..end]));
    }

    /// <inheritdoc/>
    public override void Dispose() => text.All.Dispose();

    /// <inheritdoc/>
    protected override async ValueTask<InputRecord?> NextAsync(CancellationToken cancel)
    {
        while (true)
        {
            switch (Read(out var record))
            {
                case Found.Record:
                    return record;
                case Found.End:
                    return null;
                default:
                    await FillAsync(cancel);
                    break;
            }
        }
    }

    /// <summary>True if a line is the beginning of a JSON value and lacks its end.</summary>
    private static bool IsTruncated(ReadOnlySpan<byte> line)
    {
        var reader = new Utf8JsonReader(line, isFinalBlock: false, new JsonReaderState(Options));
        try
        {
            while (reader.Read())
            {
                // Read to the end.
            }

            return reader.CurrentDepth > 0 || reader.TokenType is JsonTokenType.StartObject or JsonTokenType.StartArray;
        }
        catch (JsonException)
        {
            return false;
        }
    }

    /// <summary>Whether the object that begins at the reader is a wrapper. Looks ahead in a copy of the reader.</summary>
    private static bool BeginsWrapper(Utf8JsonReader reader) => reader.Read() && IsWrapper(reader);

    /// <summary>
    /// Whether an object wraps the list of records in a member <c>kvs</c>, as an export of etcd does. An object with a member <c>key</c> is
    /// itself a record. The reader must be at the object's first member.
    /// </summary>
    private static bool IsWrapper(Utf8JsonReader reader)
    {
        do
        {
            if (reader.TokenType != JsonTokenType.PropertyName || reader.ValueTextEquals("key"u8))
            {
                return false;
            }

            if (reader.ValueTextEquals("kvs"u8))
            {
                return true;
            }
        }
        while (reader.TrySkip() && reader.Read());
        return false;
    }

    /// <summary>
    /// Parses the next record in the buffer. If the buffer ends inside a record, that record stays unconsumed, and is parsed again after
    /// more input has been read.
    /// </summary>
    private Found Read(out InputRecord record)
    {
        record = default;
        var reader = new Utf8JsonReader(_buffer.AsSpan(_start, _end - _start), _inputHasEnded, _state);

        // The reader is a struct, so this copy keeps the position after the last token that was fully handled.
        var before = reader;
        try
        {
            while (reader.Read())
            {
                switch (reader.TokenType)
                {
                    // Step over the brackets and braces that enclose the records.
                    case JsonTokenType.EndArray or JsonTokenType.EndObject:
                    case JsonTokenType.StartArray when reader.CurrentDepth < 2:
                    case JsonTokenType.StartObject when reader.CurrentDepth == 0 && BeginsWrapper(reader):
                        break;

                    // A member of etcd's wrapper object. Enter "kvs", and skip the values of all other members.
                    case JsonTokenType.PropertyName:
                        var isMore = reader.ValueTextEquals("more"u8);
                        if (!reader.ValueTextEquals("kvs"u8) && !reader.TrySkip())
                        {
                            return ConsumeUpTo(in before, Found.NeedsMoreInput);
                        }

                        _isPartialExport |= isMore && reader.TokenType == JsonTokenType.True;
                        break;

                    // Any other token begins a record.
                    default:
                        if (!JsonDocument.TryParseValue(ref reader, out var document))
                        {
                            return ConsumeUpTo(in before, Found.NeedsMoreInput);
                        }

                        using (document)
                        {
                            var length = (int)(reader.BytesConsumed - before.BytesConsumed);
                            var bytes = _buffer.AsSpan(_start + (int)before.BytesConsumed, length);
                            record = NextRecordOf(document, bytes);
                        }

                        return ConsumeUpTo(in reader, Found.Record);
                }

                before = reader;
            }
        }
        catch (JsonException broken)
        {
            throw new IOException($"line {broken.LineNumber + 1}: expected JSON: {JsonRecord.Reason(broken)}", broken);
        }

        return ConsumeUpTo(in before, _inputHasEnded ? Found.End : Found.NeedsMoreInput);
    }

    /// <summary>Numbers and converts a parsed value. Its original bytes are needed to check their encoding.</summary>
    private InputRecord NextRecordOf(JsonDocument document, ReadOnlySpan<byte> bytes)
    {
        var problem = text.RefusalOf(bytes, mustBeText: true);
        _recordCount++;
        return problem is null ? JsonRecord.Parse(document.RootElement, _recordCount) : new InputRecord(_recordCount, [], [], problem);
    }

    /// <summary>Marks the buffer as consumed up to the reader's position, and returns <paramref name="found"/>.</summary>
    private Found ConsumeUpTo(in Utf8JsonReader reader, Found found)
    {
        _start += (int)reader.BytesConsumed;
        _state = reader.CurrentState;
        return found;
    }

    private async ValueTask FillAsync(CancellationToken cancel)
    {
        _buffer.AsSpan(_start, _end - _start).CopyTo(_buffer);
        _end -= _start;
        _start = 0;
        if (_end == _buffer.Length)
        {
            if (_buffer.Length > MaxLineBytes)
            {
                throw new IOException($"record {_recordCount + 1} is longer than {MaxLineBytes >> 20} MiB");
            }

            Array.Resize(ref _buffer, _buffer.Length * 2);
        }

        var read = await text.All.ReadAsync(_buffer.AsMemory(_end), cancel);
        _end += read;
        _inputHasEnded = read == 0;
    }
}
