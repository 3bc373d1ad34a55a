namespace Flotilla.Machines.Disk;

/// <summary>Protects data, backups and logs, because they contain the data of clients.</summary>
public static class PrivateFiles
{
    /// <summary>From now on, only the owner can access new files and folders of this process and its children (0600, 0700).</summary>
    public static void Begin()
    {
        const uint groupAndOthers = 0b000_111_111;
        _ = NativeMethods.SetFileModeMask(groupAndOthers);
    }
}
