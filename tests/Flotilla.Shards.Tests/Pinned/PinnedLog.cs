using System.IO.Compression;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State;
using Flotilla.Testing;

namespace Flotilla.Shards.Tests.Pinned;

/// <summary>A log entry, and what a release made of it.</summary>
/// <param name="Payload">The entry's bytes.</param>
/// <param name="Results">The entry's results as text. A long one is truncated, and ends with a hash.</param>
/// <param name="Checksum">The checksum after it. Below the level of checksums, a hash of all records.</param>
/// <param name="Steps">The steps of its first command, if it begins with a sub-batch. They decide where a limit is met.</param>
internal sealed record PinnedEntry(ReadOnlyMemory<byte> Payload, string Results, ulong Checksum, long Steps);

/// <summary>The files <c>logs/LEVEL/NAME.br</c>. Each has the entries of one shard from its beginning, compressed with Brotli.</summary>
internal static class PinnedLog
{
    private static readonly string Folder = Path.Combine(WorkTree.Root, "tests", "Flotilla.Shards.Tests", "Pinned", "logs");

    public static IEnumerable<int> Levels => Directory.GetDirectories(Folder).Select(static path => int.Parse(Path.GetFileName(path)));

    public static IEnumerable<string> NamesOf(int level) =>
        Directory.GetFiles(Path.Combine(Folder, $"{level}")).Select(static path => Path.GetFileNameWithoutExtension(path));

    public static string PathOf(int level, string name) => Path.Combine(Folder, $"{level}", $"{name}.br");

    public static IEnumerable<PinnedEntry> Read(int level, string name)
    {
        using var file = File.OpenRead(PathOf(level, name));
        using var reader = new BinaryReader(new BufferedStream(new BrotliStream(file, CompressionMode.Decompress)));
        for (var left = reader.ReadInt32(); left > 0; left--)
        {
            var payload = reader.ReadBytes(reader.Read7BitEncodedInt());
            yield return new PinnedEntry(payload, reader.ReadString(), reader.ReadUInt64(), reader.Read7BitEncodedInt64());
        }
    }

    public static void Write(int level, string name, List<PinnedEntry> entries)
    {
        Directory.CreateDirectory(Path.Combine(Folder, $"{level}"));
        using var file = new FileStream(PathOf(level, name), FileMode.CreateNew);
        using var writer = new BinaryWriter(new BrotliStream(file, new BrotliCompressionOptions { Quality = 9 }));
        writer.Write(entries.Count);
        foreach (var entry in entries)
        {
            writer.Write7BitEncodedInt(entry.Payload.Length);
            writer.Write(entry.Payload.Span);
            writer.Write(entry.Results);
            writer.Write(entry.Checksum);
            writer.Write7BitEncodedInt64(entry.Steps);
        }
    }

    public static List<Command> CommandsOf(ReadOnlyMemory<byte> payload)
    {
        var commands = new List<Command>();
        if (!ShardLogCodec.IsStep(payload.Span))
        {
            _ = CommandCodec.Decode(payload, commands);
        }

        return commands;
    }

    /// <summary>The Redis commands of a batch, or of a transaction's step.</summary>
    public static IEnumerable<(DataCommand Command, ReadOnlyMemory<byte>[] Arguments)> RedisCommandsOf(Command command) =>
        command.Kind switch
        {
            CommandKind.RedisBatch => RedisBatch.Decode(in command).Commands,
            CommandKind.Transact => RedisCommandsOf(TransactionStep.Of(in command).Share),
            _ => [],
        };
}
