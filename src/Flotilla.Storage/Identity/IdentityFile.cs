using System.Buffers;
using System.Globalization;
using System.Text;
using System.Text.Json;
using Flotilla.Machines.Disk;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Storage.Identity;

/// <summary>
/// Reads and writes a node's <see cref="NodeIdentity"/>.
/// <para>The file <c>identity.json</c>: one JSON document whose last property is the CRC32C of all bytes before it. It is replaced as a
/// whole: a new file is written, synced and renamed, and the directory is synced. So a crash leaves the old file or the new one.</para>
/// </summary>
public static class IdentityFile
{
    /// <summary>The file's name.</summary>
    public const string Name = "identity.json";

    private const string TemporaryName = Name + ".tmp";

    // The formats of this file. The first has no nonce, and does not say whether the node joined an existing cluster.
    private const int FirstFormat = 1;
    private const int FormatWithoutLevel = 2;

    // This format also names the format level, which is the version of the directory's other data. It is used once the level is above the
    // first, so that earlier releases refuse the directory.
    private const int FormatWithLevel = 3;

    private const int MaxBytes = 1 << 20;
    private const int ChecksumDigits = 8;

    // The file ends with this text, eight hexadecimal digits, and the end of the document.
    private static readonly byte[] ChecksumStart = ",\"crc32c\":\""u8.ToArray();
    private static readonly byte[] ChecksumEnd = "\"}\n"u8.ToArray();

    /// <summary>Whether the file exists.</summary>
    public static bool Exists(IDisk disk)
    {
        ArgumentNullException.ThrowIfNull(disk);
        return disk.List().Contains(Name, StringComparer.Ordinal);
    }

    /// <summary>Reads the file. Throws <see cref="DataDirectoryException"/> if it is damaged or has a newer format.</summary>
    public static NodeIdentity Read(IDisk disk)
    {
        ArgumentNullException.ThrowIfNull(disk);
        byte[] bytes;
        using (var file = disk.Open(Name))
        {
            bytes = new byte[Math.Min(file.Length, MaxBytes)];
            _ = file.Read(0, bytes);
        }

        var path = disk.PathOf(Name);
        if (!HasValidChecksum(bytes))
        {
            throw Damaged(path, "its checksum does not match");
        }

        try
        {
            using var document = JsonDocument.Parse(bytes);
            var root = document.RootElement;
            var format = root.GetProperty("format").GetInt32();
            if (format is < FirstFormat or > FormatWithLevel)
            {
                throw new DataDirectoryException(
                    $"{path} is of format {format}; this program reads formats {FirstFormat} to {FormatWithLevel}. "
                    + "Nothing was changed. Start the node with the version that wrote it.");
            }

            var identity = Parse(root, format);
            if (identity.Level > FormatLevel.Newest)
            {
                throw new DataDirectoryException(
                    $"{path} says that the data are at format level {identity.Level}; "
                    + $"this program reads levels {FormatLevel.First} to {FormatLevel.Newest}. "
                    + "Nothing was changed. Start the node with the release that ran before, or a later one.");
            }

            return identity;
        }
        catch (Exception e)
            when (e is JsonException or KeyNotFoundException or FormatException or InvalidOperationException or OverflowException)
        {
            throw Damaged(path, e.Message);
        }
    }

    /// <summary>Replaces the file durably.</summary>
    public static void Write(IDisk disk, NodeIdentity identity)
    {
        ArgumentNullException.ThrowIfNull(disk);
        ArgumentNullException.ThrowIfNull(identity);
        if (disk.List().Contains(TemporaryName, StringComparer.Ordinal))
        {
            disk.Delete(TemporaryName);
        }

        using (var file = disk.Open(TemporaryName))
        {
            file.Write(0, Encode(identity));
            file.Sync();
        }

        disk.Rename(TemporaryName, Name);
        disk.SyncDirectory();
    }

    private static bool HasValidChecksum(ReadOnlySpan<byte> file)
    {
        var trailerBytes = ChecksumStart.Length + ChecksumDigits + ChecksumEnd.Length;
        if (file.Length < trailerBytes)
        {
            return false;
        }

        var body = file[..^trailerBytes];
        var trailer = file[^trailerBytes..];
        var digits = trailer.Slice(ChecksumStart.Length, ChecksumDigits);
        return trailer.StartsWith(ChecksumStart)
            && trailer.EndsWith(ChecksumEnd)
            && digits.SequenceEqual(Encoding.ASCII.GetBytes(Checksum(body)));
    }

    private static byte[] Encode(NodeIdentity identity)
    {
        var buffer = new ArrayBufferWriter<byte>();
        using (var json = new Utf8JsonWriter(buffer))
        {
            json.WriteStartObject();
            json.WriteNumber("format", identity.Level > FormatLevel.First ? FormatWithLevel : FormatWithoutLevel);
            if (identity.Level > FormatLevel.First)
            {
                json.WriteNumber("formatLevel", identity.Level);
            }

            json.WriteString("node", identity.Node.Value);
            json.WriteString("incarnation", Hex(identity.Incarnation.Value));
            json.WriteString("clusterId", Hex(identity.ClusterId));
            json.WriteNumber("bootNumber", identity.BootNumber);
            json.WriteBoolean("hasLog", identity.HasLog);
            json.WriteBoolean("hasEntered", identity.HasEntered);
            WriteGenesis(json, identity.Genesis);
            if (identity.AssignedBootstrapId != 0)
            {
                json.WriteString("assignedBootstrapId", Hex(identity.AssignedBootstrapId));
            }

            if (identity.WasConverted)
            {
                json.WriteBoolean("wasConverted", true);
            }

            if (identity.Known.Count > 0)
            {
                WriteNodes(json, "knownNodes", identity.Known);
            }

            WriteLateShards(json, identity.LateShards);
            WriteRetired(json, identity.Retired);
            WriteDeleted(json, identity.Deleted);
            json.WriteEndObject();
        }

        // The closing brace comes after the checksum, which covers everything before it.
        var body = buffer.WrittenSpan[..^1];
        return [.. body, .. ChecksumStart, .. Encoding.ASCII.GetBytes(Checksum(body)), .. ChecksumEnd];
    }

    private static void WriteGenesis(Utf8JsonWriter json, GenesisFlags genesis)
    {
        json.WriteStartObject("genesis");
        WriteNodes(json, "initialCluster", genesis.Members);
        json.WriteNumber("shards", genesis.Shards);
        json.WriteNumber("replicas", genesis.Replicas);
        json.WriteString("nonce", Hex(genesis.Nonce));

        // The following properties are optional, because earlier releases did not write them.
        if (genesis.Mode != ShardMode.Raft)
        {
            json.WriteString("mode", ShardModes.NameOf(genesis.Mode));
        }

        if (genesis.Ring != Ring.First)
        {
            json.WriteNumber("ring", genesis.Ring);
        }

        if (genesis.Level > ReplayRule.Ring)
        {
            json.WriteNumber("level", genesis.Level);
        }

        WriteBootstrap(json, genesis.Bootstrap);
        json.WriteEndObject();
    }

    private static void WriteLateShards(Utf8JsonWriter json, IReadOnlyList<LateShard> shards)
    {
        if (shards.Count == 0)
        {
            return;
        }

        json.WriteStartArray("lateShards");
        foreach (var late in shards)
        {
            json.WriteStartObject();
            json.WriteNumber("shard", late.Shard.Value);
            json.WriteString("group", Hex(late.Group.Value));
            json.WriteBoolean("bornHere", late.CreatedHere);
            json.WriteEndObject();
        }

        json.WriteEndArray();
    }

    private static void WriteRetired(Utf8JsonWriter json, IReadOnlyList<RetiredShard> shards)
    {
        if (shards.Count == 0)
        {
            return;
        }

        json.WriteStartArray("retired");
        foreach (var retired in shards)
        {
            json.WriteStartObject();
            json.WriteNumber("shard", retired.Shard.Value);
            json.WriteString("group", Hex(retired.Group.Value));
            json.WriteEndObject();
        }

        json.WriteEndArray();
    }

    private static void WriteNodes(Utf8JsonWriter json, string name, IReadOnlyList<ClusterMember> nodes)
    {
        json.WriteStartArray(name);
        foreach (var node in nodes)
        {
            json.WriteStartObject();
            json.WriteString("node", node.Node.Value);
            json.WriteString("rpc", node.Rpc);
            json.WriteEndObject();
        }

        json.WriteEndArray();
    }

    private static void WriteBootstrap(Utf8JsonWriter json, Bootstrap? bootstrap)
    {
        if (bootstrap is null)
        {
            return;
        }

        json.WriteStartObject("bootstrap");
        json.WriteString("id", Hex(bootstrap.Id));
        json.WriteStartArray("firstNodes");
        foreach (var (node, incarnation, zone) in bootstrap.FirstNodes)
        {
            json.WriteStartObject();
            json.WriteString("node", node.Value);
            json.WriteString("incarnation", Hex(incarnation.Value));
            json.WriteString("zone", zone);
            json.WriteEndObject();
        }

        json.WriteEndArray();
        json.WriteEndObject();
    }

    private static Bootstrap ReadBootstrap(JsonElement bootstrap) =>
        new(ReadHex(bootstrap, "id"), [.. bootstrap.GetProperty("firstNodes").EnumerateArray().Select(ReadFirstNode)]);

    private static FirstNode ReadFirstNode(JsonElement node) =>
        new(new NodeId(Text(node, "node")), new Incarnation(ReadHex(node, "incarnation")), node.GetProperty("zone").GetString());

    private static void WriteDeleted(Utf8JsonWriter json, IReadOnlyList<DeletedReplica> replicas)
    {
        if (replicas.Count == 0)
        {
            return;
        }

        json.WriteStartArray("deleted");
        foreach (var (shard, group, tombstone, isErased) in replicas)
        {
            json.WriteStartObject();
            json.WriteNumber("shard", shard.Value);
            json.WriteString("group", Hex(group.Value));
            json.WriteNumber("term", tombstone.Term.Value);
            json.WriteString("vote", tombstone.VotedFor.Value);
            json.WriteNumber("index", tombstone.Index.Value);
            json.WriteNumber("registers", tombstone.Registers);
            json.WriteBoolean("erased", isErased);
            json.WriteEndObject();
        }

        json.WriteEndArray();
    }

    private static DeletedReplica ReadDeleted(JsonElement replica) => new(
        new ShardId(replica.GetProperty("shard").GetInt32()),
        new GroupId(ReadHex(replica, "group")),
        new Tombstone(
            new Term(replica.GetProperty("term").GetUInt64()),
            replica.GetProperty("vote").GetString() is { } vote ? new NodeId(vote) : default,
            new LogIndex(replica.GetProperty("index").GetUInt64()),
            replica.GetProperty("registers").GetUInt64()),
        replica.GetProperty("erased").GetBoolean());

    private static ClusterMember[] ReadNodes(JsonElement nodes) =>
        [.. nodes.EnumerateArray().Select(static m => new ClusterMember(new NodeId(Text(m, "node")), Text(m, "rpc")))];

    private static NodeIdentity Parse(JsonElement root, int format)
    {
        var genesis = root.GetProperty("genesis");
        var members = ReadNodes(genesis.GetProperty("initialCluster"));
        var known = root.TryGetProperty("knownNodes", out var nodes) ? ReadNodes(nodes) : [];
        return new NodeIdentity(
            new NodeId(Text(root, "node")),
            new Incarnation(ReadHex(root, "incarnation")),
            ReadHex(root, "clusterId"),
            root.GetProperty("bootNumber").GetUInt64(),
            root.GetProperty("hasLog").GetBoolean(),
            ReadGenesis(genesis, members, format))
        {
            AssignedBootstrapId = root.TryGetProperty("assignedBootstrapId", out _) ? ReadHex(root, "assignedBootstrapId") : 0,
            WasConverted = root.TryGetProperty("wasConverted", out var wasConverted) && wasConverted.GetBoolean(),
            Known = known,
            Level = format < FormatWithLevel ? FormatLevel.First : root.GetProperty("formatLevel").GetInt32(),

            // The first format lacks this property. There, a node has joined an existing cluster if it knows any other node.
            HasEntered = format == FirstFormat ? known.Length > 0 : root.GetProperty("hasEntered").GetBoolean(),

            LateShards = root.TryGetProperty("lateShards", out var late) ? [.. late.EnumerateArray().Select(ReadLateShard)] : [],
            Retired = root.TryGetProperty("retired", out var retired) ? [.. retired.EnumerateArray().Select(ReadRetired)] : [],
            Deleted = root.TryGetProperty("deleted", out var deleted) ? [.. deleted.EnumerateArray().Select(ReadDeleted)] : [],
        };
    }

    private static GenesisFlags ReadGenesis(JsonElement genesis, ClusterMember[] members, int format) =>
        new(members, genesis.GetProperty("shards").GetInt32(), genesis.GetProperty("replicas").GetInt32())
        {
            Nonce = format == FirstFormat ? 0 : ReadHex(genesis, "nonce"),
            Mode = ModeOf(genesis),
            Ring = genesis.TryGetProperty("ring", out var ring) ? ring.GetInt32() : Ring.First,
            Level = genesis.TryGetProperty("level", out var level) ? level.GetInt32() : FormatLevel.First,
            Bootstrap = genesis.TryGetProperty("bootstrap", out var bootstrap) ? ReadBootstrap(bootstrap) : null,
        };

    private static LateShard ReadLateShard(JsonElement shard) => new(
        new ShardId(shard.GetProperty("shard").GetInt32()),
        new GroupId(ReadHex(shard, "group")),
        shard.GetProperty("bornHere").GetBoolean());

    private static RetiredShard ReadRetired(JsonElement shard) =>
        new(new ShardId(shard.GetProperty("shard").GetInt32()), new GroupId(ReadHex(shard, "group")));

    // Clusters that started in mode raft, including all early ones, name no mode.
    private static ShardMode ModeOf(JsonElement genesis)
    {
        if (!genesis.TryGetProperty("mode", out _))
        {
            return ShardMode.Raft;
        }

        return ShardModes.TryParse(Text(genesis, "mode"), out var mode) ? mode : throw new FormatException("there is no such mode");
    }

    private static string Text(JsonElement element, string name) =>
        element.GetProperty(name).GetString() ?? throw new FormatException($"{name} is null");

    private static ulong ReadHex(JsonElement element, string name) =>
        ulong.Parse(Text(element, name), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);

    private static string Hex(ulong value) => value.ToString("x16", CultureInfo.InvariantCulture);

    private static string Checksum(ReadOnlySpan<byte> bytes) => Crc32C.Compute(0, bytes).ToString("x8", CultureInfo.InvariantCulture);

    private static DataDirectoryException Damaged(string path, string why) => new(
        $"{path} is damaged ({why}). Without it nobody can tell which votes this node has given. Put the file back, or: "
        + Rebuilding.Advice);
}
