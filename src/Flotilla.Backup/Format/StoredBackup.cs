using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using Flotilla.Backup.Folders;
using Flotilla.Backup.Stores;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Format;

/// <summary>
/// An open backup file of any format, with the earlier backups that it builds on (its "bases"). It owns their files. A backup has an
/// "image" of each shard, which is stored in compressed sections of the file. This class applies the changes of incremental backups to
/// their bases, so that callers see complete images.
/// </summary>
internal sealed class StoredBackup : IDisposable
{
    /// <summary>Limits memory use, because each section that is being read takes a few MiB.</summary>
    private const int MaxOpenSections = 64;

    private readonly IStoredFile _file;

    private StoredBackup(string path, IStoredFile file)
    {
        Path = path;
        _file = file;
    }

    /// <summary>The backup's path or URL, as the user would write it.</summary>
    public string Path { get; }

    /// <summary>The backup's file name.</summary>
    public string Name => System.IO.Path.GetFileName(Path);

    /// <summary>The length of the backup's file, without its bases.</summary>
    public long Bytes => _file.Bytes;

    /// <summary>The length of the file, and of all files that it builds on.</summary>
    public long BytesWithBases => Bytes + (Base?.BytesWithBases ?? 0);

    /// <summary>The header, which says where the backup came from.</summary>
    public BackupHead Head { get; private set; }

    /// <summary>A random number that distinguishes this backup from all others.</summary>
    public ulong Id { get; private set; }

    /// <summary>The table of contents; null before format 4.</summary>
    public Contents? Contents { get; private set; }

    /// <summary>The backup that this incremental backup builds on; null for a full backup.</summary>
    public StoredBackup? Base { get; private set; }

    /// <summary>The maximum number of images whose records may be read at the same time.</summary>
    public int MaxMergedImages => MaxOpenSections / Files;

    /// <summary>The number of files that make up this backup: its own, and those of all its bases.</summary>
    private int Files => 1 + (Base?.Files ?? 0);

    /// <summary>Opens a file of a folder.</summary>
    public static async Task<StoredBackup> OpenAsync(IStore folder, string name, CancellationToken stop) =>
        await OpenAsync(folder.PathOf(name), await folder.OpenAsync(name, stop), folder, stop);

    /// <summary>
    /// Opens a backup and all backups that it builds on, and reads their headers and tables of contents. The earlier backups are looked up
    /// in <paramref name="folder"/>, which is null for a pipe.
    /// </summary>
    /// <exception cref="BackupDamagedException">A header or a table of contents is damaged.</exception>
    /// <exception cref="FileNotFoundException">A backup that this one builds on is missing.</exception>
    public static async Task<StoredBackup> OpenAsync(string path, IStoredFile file, IStore? folder, CancellationToken stop)
    {
        var newest = new StoredBackup(path, file);
        try
        {
            await newest.ReadHeadAndContentsAsync(stop);

            // Follow the chain of bases back to the full backup, which names no base.
            var later = newest;
            for (var depth = 1; later.Contents?.Base is var (name, id); depth++)
            {
                later.Require(BackupName.Parse(name) is not null && depth < BackupName.LongestChain, "its base backup is invalid", 0);
                var earlier = await OpenBaseAsync(name);
                later.Base = new StoredBackup(folder!.PathOf(name), earlier);
                await later.Base.ReadHeadAndContentsAsync(stop);
                later.Base.Require(later.Base.Id == id, $"it is not the backup that {later.Name} builds on", 0);
                later = later.Base;
            }

            return newest;
        }
        catch
        {
            newest.Dispose();
            throw;
        }

        async Task<IStoredFile> OpenBaseAsync(string name)
        {
            try
            {
                return await (folder ?? throw new FileNotFoundException()).OpenAsync(name, stop);
            }
            catch (FileNotFoundException missing)
            {
                throw new FileNotFoundException($"{path} is an incremental backup, and needs {name} beside it in a folder", missing);
            }
        }
    }

    /// <summary>Reads all frames after the header. Only for formats 1 to 3, which have no <see cref="Contents"/>.</summary>
    public BackupFrameReader Frames() => FramesOf(Head.EncodeStart().Length, Bytes, Head.ChecksumBehind());

    /// <summary>The items of a section.</summary>
    public IAsyncEnumerable<byte[]> ItemsOf(Section section, CancellationToken stop) =>
        ItemsOf(section, openSections: 1, static item => item, stop);

    /// <summary>All records of an image, including the unchanged ones from the backups that this one builds on.</summary>
    public IAsyncEnumerable<Change> RecordsOf(StoredImage image, CancellationToken stop) =>
        Merged(image, static stored => stored.Records, stop);

    /// <summary>All records of several images, merged in key order. Each record comes with the position of its image in the list.</summary>
    public IAsyncEnumerable<(int Image, Change Record)> RecordsOf(IReadOnlyList<StoredImage> images, CancellationToken stop) =>
        KeyMerge.OfAsync(images.Select(image => Merged(image, static stored => stored.Records, stop, images.Count)), stop);

    /// <summary>Whether the backup has an image of a shard.</summary>
    public bool Has(int shard) => LastImageOf(shard) is not null;

    /// <summary>The keys of a shard with their fingerprints.</summary>
    public IAsyncEnumerable<Change> IndexOf(int shard, CancellationToken stop) =>
        Merged(LastImageOf(shard), static image => image.Index, stop);

    /// <summary>Checks that an incremental backup can build on this one.</summary>
    public async Task CheckIndexAsync(CancellationToken stop)
    {
        Require(Contents is not null, "it has no index", 0);
        foreach (var image in Contents.Images)
        {
            var index = Merged(image, static image => image.Index, stop);
            var sum = await index.AggregateAsync(0UL, static (sum, entry) => sum + entry.Fingerprint, stop);
            Require(sum == image.Sum, $"the index of shard {image.Shard} does not match its records", image.Records.Offset);
        }
    }

    /// <summary>Attributes the damage to this file, unless the exception already names a file.</summary>
    public BackupDamagedException Named(BackupDamagedException damage) =>
        damage.File is null ? new(damage.What, damage.Offset) { File = (Path, Bytes) } : damage;

    /// <summary>Throws <see cref="BackupDamagedException"/> for this file unless the condition holds.</summary>
    public void Require([DoesNotReturnIf(false)] bool condition, string what, long offset)
    {
        if (!condition)
        {
            throw Named(new(what, offset));
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _file.Dispose();
        Base?.Dispose();
    }

    // A shard has several images if it was read again because slots moved during the backup.
    private StoredImage? LastImageOf(int shard) => Contents?.Images.LastOrDefault(image => image.Shard == shard);

    /// <summary>Reads the records or the index of an image, and applies them as changes to those of the same shard in the base.</summary>
    /// <param name="image">The image; null gives no items.</param>
    /// <param name="sectionOf">Chooses between the records and the index of an image.</param>
    /// <param name="stop">Cancels the reading.</param>
    /// <param name="openSections">The number of sections of this file that are read at the same time.</param>
    private IAsyncEnumerable<Change> Merged(
        StoredImage? image, Func<StoredImage, Section?> sectionOf, CancellationToken stop, int openSections = 1)
    {
        if (image is null)
        {
            return AsyncEnumerable.Empty<Change>();
        }

        var section = sectionOf(image);
        Require(section is not null, "it has no index", 0);
        var earlier = Base?.LastImageOf(image.Shard);
        var changes = ItemsOf(section, openSections, Parse, stop);
        if (earlier is null)
        {
            return changes;
        }

        var baseItems = Base!.Merged(earlier, sectionOf, stop, openSections);
        return Change.ApplyAsync(baseItems, changes, stop);

        Change Parse(byte[] item)
        {
            var change = new Change(item);

            // A deletion is valid only if the base has an image to delete from.
            var isValid = change.IsWellFormed && (earlier is not null || !change.IsDeletion);
            return isValid ? change : throw Named(new("a record is malformed", section.Offset));
        }
    }

    // openSections is the number of sections of this file that are read at the same time.
    private async IAsyncEnumerable<T> ItemsOf<T>(
        Section section, int openSections, Func<byte[], T> parse, [EnumeratorCancellation] CancellationToken stop)
    {
        Require(section is { Offset: >= 0, Bytes: >= 0 } && section.Bytes <= Bytes - section.Offset, "bytes are missing", Bytes);

        // All files of a chain are read at once. To bound the memory, only the full backup is read ahead.
        await using var bytes = new RangeStream(_file, section.Offset, section.Offset + section.Bytes)
        {
            ReadsAhead = Base is null,
            Together = openSections,
        };
        var reader = new SectionReader(new BackupFrameReader(bytes, (uint)Id, section.Offset));
        while (true)
        {
            byte[]? item;
            try
            {
                item = await reader.ReadAsync(stop);
            }
            catch (BackupDamagedException damage)
            {
                throw Named(damage);
            }

            if (item is null)
            {
                yield break;
            }

            yield return parse(item);
        }
    }

    private BackupFrameReader FramesOf(long offset, long end, uint checksum) => new(new RangeStream(_file, offset, end), checksum, offset);

    private async Task ReadHeadAndContentsAsync(CancellationToken stop)
    {
        try
        {
            Head = await ReadHeadAsync(stop);
            if (Head.Format >= BackupFormat.Compressed)
            {
                await ReadContentsAsync(stop);
            }
        }
        catch (BackupDamagedException damage)
        {
            throw Named(damage);
        }
    }

    private async Task<BackupHead> ReadHeadAsync(CancellationToken stop)
    {
        await using var start = new RangeStream(_file, 0, Math.Min(Bytes, 1024));
        var magic = new byte[BackupFormat.Magic.Length];
        var magicBytesRead = await start.ReadAtLeastAsync(magic, magic.Length, throwOnEndOfStream: false, stop);
        if (RdbFile.Begins(magic))
        {
            throw new IOException($"this is not a Flotilla backup: {RdbFile.Advice}");
        }

        // A file that ends inside the magic number passes this check, and is reported as truncated below.
        var hasMagic = BackupFormat.Magic.StartsWith(magic.AsSpan(0, magicBytesRead));
        Require(hasMagic, "it is not a Flotilla backup, or its beginning is damaged", 0);
        var frame = await new BackupFrameReader(start, Crc32C.Compute(0, magic), magicBytesRead).ReadAsync(stop);
        Require(frame is not null, "it is truncated", magicBytesRead);
        Require(frame.Value.Kind == BackupFrameKind.Head, "its header is missing", magicBytesRead);
        return BackupHead.Decode(frame.Value);
    }

    private async Task ReadContentsAsync(CancellationToken stop)
    {
        var offset = Bytes - BackupEnd.FrameBytes;
        long contentsOffset;
        try
        {
            var lastFrame = await FramesOf(offset, Bytes, Head.ChecksumBehind()).ReadAsync(stop);
            (Id, contentsOffset) = BackupEnd.Decode(lastFrame ?? default);
        }
        catch (BackupDamagedException)
        {
            throw new BackupDamagedException("it is truncated, or its end is damaged", offset);
        }

        // The table of contents must be the only item of its section. Taking two items detects an extra one.
        var items = await ItemsOf(new Section(contentsOffset, offset - contentsOffset), stop).Take(2).ToListAsync(stop);
        try
        {
            Contents = items is [var json] ? JsonSerializer.Deserialize(json, ContentsJson.Default.Contents) : null;
        }
        catch (JsonException)
        {
            Contents = null;
        }

        Require(Contents?.Images.All(static image => image is not null) == true, "its table of contents is malformed", contentsOffset);
    }
}
