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
        const int formatMask = 0xF000;
        const int regular = 0x8000;
        return FileStatus.Of(path, followLinks) is { Mode: var mode } && (mode & formatMask) != regular;
    }
}
