using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Redis;

/// <summary>A batch that was read from its bytes.</summary>
internal readonly record struct DecodedBatch(
    IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> Watched,
    IReadOnlyList<(DataCommand Command, IReadOnlyList<ReadOnlyMemory<byte>> Arguments)> Commands);

/// <summary>The bytes of a <see cref="RedisBatch"/>, whose remarks describe them.</summary>
internal static class RedisBatchCodec
{
    private const int MinWatchedBytes = 1 + 1 + 4; // a key of one byte, and four numbers

    /// <summary>Encodes a batch. It does not check it; <see cref="Decode"/> refuses an invalid one.</summary>
    public static byte[] Encode(
        IReadOnlyList<IReadOnlyList<ReadOnlyMemory<byte>>> commands, IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> watched)
    {
        var size = Encoded.VarintSize((uint)watched.Count);
        foreach (var (key, version) in watched)
        {
            size = checked(size + Encoded.BytesSize(key.Length) + VersionEncoding.SizeOf(version));
        }

        foreach (var arguments in commands)
        {
            size = checked(size + Encoded.VarintSize((uint)arguments.Count) + arguments.Sum(static a => Encoded.BytesSize(a.Length)));
        }

        var bytes = new byte[size];
        var at = Encoded.WriteVarint(bytes, 0, (uint)watched.Count);
        foreach (var (key, version) in watched)
        {
            at = VersionEncoding.Write(bytes, Encoded.WriteBytes(bytes, at, key.Span), version);
        }

        foreach (var arguments in commands)
        {
            at = Encoded.WriteVarint(bytes, at, (uint)arguments.Count);
            foreach (var argument in arguments)
            {
                at = Encoded.WriteBytes(bytes, at, argument.Span);
            }
        }

        return bytes;
    }

    /// <summary>Reads a batch. Its parts are slices of <paramref name="batch"/>.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are no batch, or name a command that this release does not know.</exception>
    public static DecodedBatch Decode(ReadOnlyMemory<byte> batch)
    {
        var commands = new List<(DataCommand, IReadOnlyList<ReadOnlyMemory<byte>>)>();
        var watched = new List<(ReadOnlyMemory<byte>, Version)>();
        Read(batch, watched, commands);
        return new DecodedBatch(watched, commands);
    }

    /// <summary>Checks a batch without keeping its parts.</summary>
    /// <exception cref="MalformedPayloadException">As for <see cref="Decode"/>.</exception>
    public static void Check(ReadOnlyMemory<byte> batch) => Read(batch, null, null);

    private static void Read(
        ReadOnlyMemory<byte> batch, List<(ReadOnlyMemory<byte>, Version)>? watched,
        List<(DataCommand, IReadOnlyList<ReadOnlyMemory<byte>>)>? commands)
    {
        var reader = new EncodedReader<MalformedPayloadException>(batch);
        for (var left = reader.Int32(0, reader.Remaining / MinWatchedBytes); left > 0; left--)
        {
            var key = reader.Bytes();
            reader.Require(!key.IsEmpty, "a watched key is empty");
            var version = reader.Version();
            watched?.Add((key, version));
        }

        var (count, most) = (0, RedisBatch.MaxArguments);
        do
        {
            reader.Require(++count <= RedisBatch.MaxCommands, "there are too many commands");
            var arguments = reader.Int32(1, Math.Min(most, reader.Remaining));
            most -= arguments;
            var into = commands is null ? null : new ReadOnlyMemory<byte>[arguments];
            var command = ReadCommand(ref reader, arguments, into);
            commands?.Add((command, into!));
        }
        while (reader.Remaining > 0);
    }

    private static DataCommand ReadCommand(ref EncodedReader<MalformedPayloadException> reader, int count, ReadOnlyMemory<byte>[]? into)
    {
        var name = reader.Bytes();
        var command = DataCommand.Find(name.Span);
        reader.Require(command is not null, "there is no such Redis command");
        reader.Require(command!.Accepts(count), "a Redis command has a wrong number of arguments");
        if (into is not null)
        {
            into[0] = name;
        }

        for (var at = 1; at < count; at++)
        {
            var argument = reader.Bytes();
            reader.Require(!argument.IsEmpty || !command.IsKey(at, count), "a key is empty");
            if (into is not null)
            {
                into[at] = argument;
            }
        }

        return command;
    }
}
