using System.Buffers.Binary;
using System.Globalization;
using System.Text;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Topology;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Identity;

/// <summary>
/// The files that detect a <i>rollback</i>: a data directory that was restored from an old copy. Such a node has forgotten votes and
/// entries that it acknowledged, which breaks Raft's guarantees (<c>Raft.Promises.cs</c>).
/// <para>The file <c>promises</c> holds what other nodes have reported to this one as durable. The file <c>rolled-back</c> (the
/// <i>mark</i>) exists if this directory turned out to be an old copy, or another cluster's. An <i>incarnation</i> is the random id of a
/// data directory. Releases that do not know these files ignore them. Not thread-safe.</para>
/// </summary>
public sealed class RollbackFiles
{
    private const byte Version = 2;
    private const byte VersionWithoutRegisters = 1;
    private const int VersionBytes = 1;
    private const int ChecksumBytes = sizeof(uint);
    private const string MarkName = "rolled-back";
    private const string AsideName = "replaced";
    private const string PromisesName = "promises";
    private const string HasLeftWord = "left";
    private const string FoundWord = "found";

    private readonly HintFile _promises;
    private readonly HintFile _mark;

    /// <summary>The files of a data directory.</summary>
    /// <param name="disk">The data directory.</param>
    /// <param name="incarnation">Its incarnation.</param>
    public RollbackFiles(IDisk disk, Incarnation incarnation)
    {
        _promises = new HintFile(disk, PromisesName);
        _mark = new HintFile(disk, MarkName);
        Incarnation = incarnation;
        Reason = ReadMark().Reason;
    }

    /// <summary>The incarnation of the data directory.</summary>
    public Incarnation Incarnation { get; }

    /// <summary>Why the directory can't be used, as the rest of a sentence: "was rolled back …"; null if it can be used.</summary>
    public string? Reason { get; private set; }

    private string IncarnationHex => Incarnation.Value.ToString("x16", CultureInfo.InvariantCulture);

    /// <summary>Marks this directory durably as unusable.</summary>
    /// <param name="reason">As in <see cref="Reason"/>.</param>
    /// <param name="hasLeft">
    /// The node is no longer a member of any shard. The next start moves its data aside and starts with a new directory.
    /// </param>
    /// <exception cref="IOException">Writing failed, and the mark may or may not be durable.</exception>
    public void MarkUnfit(string reason, bool hasLeft)
    {
        var state = hasLeft ? HasLeftWord : FoundWord;
        _mark.Write(Encoding.UTF8.GetBytes($"{state} {IncarnationHex}\n{reason}\n"));
        Reason = reason;
    }

    /// <summary>Deletes the mark, because an operator wants to use the directory as it is.</summary>
    /// <exception cref="IOException">The mark can't be deleted.</exception>
    public void Accept()
    {
        _mark.Delete();
        Reason = null;
    }

    /// <summary>For each group, what its other members have reported as durable. Empty if the file is missing or damaged.</summary>
    /// <exception cref="IOException">Reading failed.</exception>
    public IReadOnlyDictionary<GroupId, IReadOnlyList<KnownPromise>> ReadPromises()
    {
        var found = new Dictionary<GroupId, IReadOnlyList<KnownPromise>>();
        var bytes = _promises.Read();
        if (!IsValidPromisesFile(bytes))
        {
            return found;
        }

        var hasRegisters = bytes[0] == Version;
        using var reader = new BinaryReader(new MemoryStream(bytes, VersionBytes, bytes.Length - VersionBytes - ChecksumBytes));
        for (var groups = reader.ReadInt32(); groups > 0; groups--)
        {
            var group = new GroupId(reader.ReadUInt64());
            var members = new KnownPromise[reader.ReadInt32()];
            for (var i = 0; i < members.Length; i++)
            {
                var member = new NodeId(reader.ReadString());
                var incarnation = new Incarnation(reader.ReadUInt64());
                var term = new Term(reader.ReadUInt64());
                var index = new LogIndex(reader.ReadUInt64());
                var registers = hasRegisters ? reader.ReadUInt64() : 0;
                members[i] = new KnownPromise(member, new Promise(incarnation, term, index, registers));
            }

            found.Add(group, members);
        }

        return found;
    }

    /// <summary>Stores what <see cref="ReadPromises"/> returns. The file is not synced, so a loss of power may undo the write.</summary>
    /// <exception cref="IOException">Writing failed, and the old file stays.</exception>
    public void WritePromises(IReadOnlyCollection<KeyValuePair<GroupId, IReadOnlyList<KnownPromise>>> promises)
    {
        ArgumentNullException.ThrowIfNull(promises);
        using var buffer = new MemoryStream();
        using var writer = new BinaryWriter(buffer);
        writer.Write(Version);
        writer.Write(promises.Count);
        foreach (var (group, members) in promises)
        {
            writer.Write(group.Value);
            writer.Write(members.Count);
            foreach (var (member, promise) in members)
            {
                writer.Write(member.Value);
                writer.Write(promise.Incarnation.Value);
                writer.Write(promise.Term.Value);
                writer.Write(promise.Index.Value);
                writer.Write(promise.Registers);
            }
        }

        writer.Write(Crc32C.Compute(0, buffer.GetBuffer().AsSpan(0, (int)buffer.Length)));
        _promises.Write(buffer.GetBuffer().AsSpan(0, (int)buffer.Length), isDurable: false);
    }

    /// <summary>
    /// Gives a node a fresh start after it was found to be rolled back and has left all its shards. Its old data is moved into a separate
    /// folder, not deleted, and the node gets a new identity in the same cluster. After a crash, the next start repeats these steps.
    /// </summary>
    /// <param name="disk">The data directory.</param>
    /// <param name="folders">The folders to move.</param>
    /// <returns>The folder with the old data; null if there was nothing to do.</returns>
    internal static string? MoveAside(IDirectory disk, IReadOnlyList<string> folders)
    {
        if (!IdentityFile.Exists(disk))
        {
            return null;
        }

        var identity = IdentityFile.Read(disk);
        var files = new RollbackFiles(disk, identity.Incarnation);
        if (files.ReadMark() is not { HasLeft: true } mark)
        {
            return null;
        }

        var aside = $"{AsideName}-{mark.Incarnation}";
        if (files.IsOwnMark())
        {
            var asideFolder = disk.Folder(aside);
            foreach (var folder in folders)
            {
                disk.MoveFolder(folder, aside);
            }

            IdentityFile.Write(asideFolder, identity);
            disk.SyncDirectory();
            var genesis = identity.Genesis;
            var incarnation = new Incarnation(Machine.Current.UniqueNumber());
            IdentityFile.Write(disk, new NodeIdentity(identity.Node, incarnation, identity.ClusterId, BootNumber: 0, HasLog: false, genesis)
            {
                Known = identity.Known,
                HasEntered = true,
                AssignedBootstrapId = identity.AssignedBootstrapId,

                // The emptied directory starts at the cluster's initial format level. An assigned bootstrap id needs a higher one.
                Level = identity.AssignedBootstrapId == 0 ? genesis.Level : identity.Level,
            });
        }

        files._promises.Delete();
        files._mark.Delete();
        return disk.PathOf(aside);
    }

    // The file has a version, the promises, and a checksum of both.
    private static bool IsValidPromisesFile(ReadOnlySpan<byte> file) =>
        file.Length >= VersionBytes + ChecksumBytes
        && file[0] is Version or VersionWithoutRegisters
        && Crc32C.Compute(0, file[..^ChecksumBytes]) == BinaryPrimitives.ReadUInt32LittleEndian(file[^ChecksumBytes..]);

    // False if the mark names another incarnation, as after a crash between writing the new identity and deleting the mark.
    private bool IsOwnMark() => ReadMark().Incarnation == IncarnationHex;

    // Reads the mark from the disk. Its first line has two words: "left" if the node has left all its shards or else "found", and the
    // incarnation. Its second line is the reason. Without a valid mark, Reason is null.
    private (bool HasLeft, string Incarnation, string? Reason) ReadMark()
    {
        var lines = Encoding.UTF8.GetString(_mark.Read()).Split('\n');
        if (lines[0].Split(' ') is not [var state, var incarnation])
        {
            return (HasLeft: false, Incarnation: "", Reason: null);
        }

        return (state == HasLeftWord, incarnation, lines.ElementAtOrDefault(1) ?? "");
    }
}
