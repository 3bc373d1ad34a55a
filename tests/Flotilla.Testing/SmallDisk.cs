using System.Diagnostics;

namespace Flotilla.Testing;

/// <summary>
/// A tmpfs of limited size over one directory, in its own mount namespace. Other processes don't see it, and it needs no privileges beyond
/// those that users have in their own namespaces. A sleeping process keeps the namespace alive, so the data outlives the node.
/// </summary>
public sealed class SmallDisk : IDisposable
{
    private const string Ballast = "ballast";
    private readonly Process _holder;

    /// <summary>Mounts the disk over a directory, and creates the directory if needed.</summary>
    public SmallDisk(string directory, int mebibytes)
    {
        Needs.MountNamespace();
        Directory.CreateDirectory(directory);
        var script = $"mount -t tmpfs -o size={mebibytes}m tmpfs \"$0\" && echo mounted && exec sleep infinity";
        _holder = Process.Start(new ProcessStartInfo("unshare", [.. Namespaces, "sh", "-c", script, directory])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        var said = _holder.StandardOutput.ReadLine();
        if (said != "mounted")
        {
            throw new InvalidOperationException($"no tmpfs could be mounted in a namespace: {_holder.StandardError.ReadToEnd()}");
        }

        SeenFromOutside = $"/proc/{_holder.Id}/root{directory}";
    }

    /// <summary>The path of the disk for this process.</summary>
    public string SeenFromOutside { get; }

    /// <summary>The command prefix that runs a program which sees the disk.</summary>
    public string[] Under => ["nsenter", "--target", $"{_holder.Id}", "--mount", "--root", $"--wd={WorkTree.Root}", .. AsItsUser];

    /// <summary>The flags of <c>unshare</c>. Root needs no user namespace, and gets none below a changed root.</summary>
    internal static string[] Namespaces => Environment.IsPrivilegedProcess ? ["--mount"] : ["--mount", "--map-root-user"];

    private static string[] AsItsUser => Environment.IsPrivilegedProcess ? [] : ["--user", "--preserve-credentials"];

    private int FreeMiB => (int)(new DriveInfo(SeenFromOutside).AvailableFreeSpace >> 20);

    /// <summary>Fills the disk with a file until this many MiB are left.</summary>
    public void Fill(int leaveMiB)
    {
        using var file = new FileStream(Path.Combine(SeenFromOutside, Ballast), FileMode.Append, FileAccess.Write);
        for (var mebibyte = new byte[1 << 20]; FreeMiB > leaveMiB;)
        {
            file.Write(mebibyte);
            file.Flush();
        }
    }

    /// <summary>Deletes that file.</summary>
    public void Free() => File.Delete(Path.Combine(SeenFromOutside, Ballast));

    /// <inheritdoc/>
    public void Dispose()
    {
        _holder.Kill();
        _holder.WaitForExit();
        _holder.Dispose();
    }
}
