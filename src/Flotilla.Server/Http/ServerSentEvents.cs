using System.Buffers;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;

namespace Flotilla.Server.Http;

/// <summary>Writes the events of a watch as server-sent events. The ID of each event is the cursor after it.</summary>
internal static class ServerSentEvents
{
    /// <summary>The most bytes that the name, the field names and the line ends add to an event.</summary>
    private const int MaxFrameBytes = 32;

    /// <summary>Longer data is split across the output's buffers. In one piece, it could leave half of each buffer unused.</summary>
    private const int MaxPieceBytes = 512;

    /// <summary>Writes a change. Returns about how many bytes that took, or null if there was no memory for it.</summary>
    public static async ValueTask<long?> TryWriteChange(HttpExchange exchange, PipeWriter output, WatchEvent read, bool hasValues)
    {
        if ((hasValues ? read.Encodings?.WithValue : read.Encodings?.WithDigest) is { } encoded)
        {
            return Write(output, read.Cursor, NameOf(read.Kind), encoded);
        }

        var value = ShownValue.Of(read.Value);
        if (!hasValues || value.Bytes.Length <= RequestMemory.Small)
        {
            return EncodeAndWrite(output, read, value, hasValues);
        }

        // A value with a Type is a hash or collection that was converted to JSON. Unlike a string it is a copy, so it needs reserved
        // memory.
        var hasMemory = value.Type is null || exchange.Permit.TryHold(value.Bytes.Length, isForWatch: true);
        return hasMemory ? await WriteLong(exchange, output, read, value) : null;
    }

    // Writes an event with a long value in chunks, at the speed of the client. The event is a put, because only puts have values.
    private static async ValueTask<long> WriteLong(HttpExchange exchange, PipeWriter output, WatchEvent read, ShownValue value)
    {
        output.Advance(WriteHead(output.GetSpan(read.Cursor.Length + MaxFrameBytes), read.Cursor, "put"u8));
        using (exchange.AwaitClient())
        {
            await LongRecord.OfJson(read.Key.Span, value, read.Version.ToString()).WriteAsync(output);
        }

        output.Write("\n\n"u8);
        exchange.Permit.Release();
        return value.Bytes.Length;
    }

    private static int EncodeAndWrite(PipeWriter output, WatchEvent read, in ShownValue value, bool hasValues)
    {
        var json = JsonScratch.Begin(out var writer);
        if (read.Kind == ShardEventKind.Put && hasValues)
        {
            RecordAnswers.WriteRecord(writer, read.Key.Span, value, read.Version.ToString());
        }
        else
        {
            writer.WriteStartObject();
            RecordAnswers.WriteKey(writer, read.Key.Span);
            if (read.Kind == ShardEventKind.Put)
            {
                writer.WriteString("digest"u8, ValueDigest.Of(value.Bytes.Span));
                if (value.Type is not null)
                {
                    writer.WriteString("type"u8, value.Type);
                }
            }

            writer.WriteString("version"u8, read.Version.ToString());
            writer.WriteEndObject();
        }

        var data = json.Written;
        if (hasValues)
        {
            read.Encodings?.WithValue = data.ToArray();
        }
        else
        {
            read.Encodings?.WithDigest = data.ToArray();
        }

        return Write(output, read.Cursor, NameOf(read.Kind), data);
    }

    private static ReadOnlySpan<byte> NameOf(ShardEventKind kind) => kind switch
    {
        ShardEventKind.Put => "put"u8,
        ShardEventKind.Delete => "delete"u8,
        _ => "expire"u8,
    };

    /// <summary>Writes a heartbeat with the present cursor of a watch.</summary>
    public static void WriteHeartbeat(PipeWriter output, IWatchStream stream)
    {
        var cursor = stream.Cursor;
        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        writer.WriteString("cursor"u8, cursor);
        WriteShards(writer, "leaderless"u8, stream.Leaderless);
        if (stream.Overdue is [_, ..] overdue)
        {
            WriteShards(writer, "overdue"u8, overdue);
        }

        writer.WriteEndObject();
        Write(output, cursor, "heartbeat"u8, json.Written);
    }

    private static void WriteShards(Utf8JsonWriter writer, ReadOnlySpan<byte> name, IReadOnlyList<ShardId> shards)
    {
        writer.WriteStartArray(name);
        foreach (var shard in shards)
        {
            writer.WriteNumberValue(shard.Value);
        }

        writer.WriteEndArray();
    }

    /// <summary>Writes an event whose data is JSON, which has no line breaks. Returns how many bytes that took.</summary>
    public static int Write(IBufferWriter<byte> output, string cursor, ReadOnlySpan<byte> name, ReadOnlySpan<byte> data)
    {
        if (data.Length > MaxPieceBytes)
        {
            var headBytes = WriteHead(output.GetSpan(cursor.Length + MaxFrameBytes), cursor, name);
            output.Advance(headBytes);
            output.Write(data);
            output.Write("\n\n"u8);
            return headBytes + data.Length + 2;
        }

        // Each call of the output takes a lock, so a short event is written in one piece.
        var space = output.GetSpan(cursor.Length + data.Length + MaxFrameBytes);
        var length = WriteHead(space, cursor, name);
        length = Append(space, length, data);
        length = Append(space, length, "\n\n"u8);
        output.Advance(length);
        return length;
    }

    // Writes all that comes before an event's data, and returns its length.
    private static int WriteHead(Span<byte> space, string cursor, ReadOnlySpan<byte> name)
    {
        var length = 0;
        if (cursor.Length > 0)
        {
            length = Append(space, length, "id: "u8);
            length += Encoding.ASCII.GetBytes(cursor, space[length..]);
            length = Append(space, length, "\n"u8);
        }

        length = Append(space, length, "event: "u8);
        length = Append(space, length, name);
        return Append(space, length, "\ndata: "u8);
    }

    private static int Append(Span<byte> space, int length, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(space[length..]);
        return length + bytes.Length;
    }
}
