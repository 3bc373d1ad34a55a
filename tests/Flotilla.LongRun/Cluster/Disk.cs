namespace Flotilla.LongRun.Cluster;

/// <summary>A file system of its own for one node, in a file that takes only the space in use.</summary>
internal sealed class Disk(string folder)
{
    private const string Size = "8000MB";

    private long _ballastBytes;

    public string Folder => folder;

    /// <summary>What the node has stored.</summary>
    public long UsedBytes
    {
        get
        {
            var drive = new DriveInfo(folder);
            return drive.TotalSize - drive.TotalFreeSpace - _ballastBytes;
        }
    }

    private string Image => $"{folder}.img";

    private string Ballast => Path.Join(folder, "ballast");

    public async Task CreateAsync()
    {
        Directory.CreateDirectory(folder);
        await Command.RunAsync("truncate", "--size", Size, Image);
        await Command.RunAsync("mkfs.ext4", "-q", "-m", "0", "-T", "largefile", Image);
        await Command.RunAsync("mount", "-o", "loop,discard", Image, folder);
    }

    /// <summary>Takes all free space but a few megabytes at once, as another program might.</summary>
    public async Task FillAsync()
    {
        const long LeftBytes = 8 << 20;
        var bytes = new DriveInfo(folder).AvailableFreeSpace - LeftBytes;

        // If the node has taken more meanwhile, fallocate fails, and keeps all that there was.
        await Command.RunAsync("sh", "-c", $"fallocate --length {bytes} \"$0\" || test -s \"$0\"", Ballast);
        _ballastBytes = new FileInfo(Ballast).Length;
    }

    public void Free()
    {
        _ballastBytes = 0;
        File.Delete(Ballast);
    }

    public async Task DestroyAsync()
    {
        await Command.RunAsync("umount", folder);
        File.Delete(Image);
    }
}
