namespace Flotilla.Machines.Disk;

/// <summary>Protects data, backups and logs, because they contain the data of clients.</summary>
public static class PrivateFiles
{
    /// <summary>From now on, only the owner can access new files and folders of this process and its children (0600, 0700).</summary>
    /// <remarks>On Windows they inherit the permissions of their folder instead.</remarks>
    public static void Begin()
    {
        const uint groupAndOthers = 0b000_111_111;
        if (!OperatingSystem.IsWindows())
        {
            _ = NativeMethods.SetFileModeMask(groupAndOthers);
        }
    }
}
