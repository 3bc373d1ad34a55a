using System.Diagnostics;

namespace Flotilla.Machines.Disk;

/// <summary>Detects devices, pipes and sockets, which .NET does not distinguish from regular files.</summary>
public static class SpecialFile
{
    /// <summary>
    /// Whether there is something other than a regular file at this path. False if there is nothing, or if access is denied.
    /// Thread-safe.
    /// </summary>
    /// <param name="path">The path.</param>
    /// <param name="followLinks">Whether to check the target of a symbolic link. Otherwise a link counts as no regular file.</param>
    public static bool IsAt(string path, bool followLinks)
    {
        if (OperatingSystem.IsLinux())
        {
            const int fileTypeMask = 0xF000; // S_IFMT
            const int regularFile = 0x8000; // S_IFREG
            return FileStatus.Of(path, followLinks) is { Mode: var mode } && (mode & fileTypeMask) != regularFile;
        }

        var file = new FileInfo(path);
        var isDeviceOfWindows = file.FullName.StartsWith(@"\\.\", StringComparison.Ordinal);
        var isLink = file is { Exists: true, LinkTarget: not null };
        if (isDeviceOfWindows || Directory.Exists(path) || (isLink && !followLinks))
        {
            return true;
        }

        if (OperatingSystem.IsWindows() || !file.Exists)
        {
            return false;
        }

        // macOS has no statx, and its stat differs between CPU architectures. So ask "test -f", which succeeds for a regular file.
        return Process.Run("/bin/test", ["-f", file.FullName]).ExitCode != 0;
    }
}
