namespace Flotilla.Machines.Disk;

/// <summary>
/// Classifies I/O errors. A full disk, a quota, a limit of the process or a missing permission can go away, so the caller may retry.
/// Any other error may mean a broken disk.
/// </summary>
public static class NoSpace
{
    // Linux error numbers, which .NET passes on.
    private const int PermissionDenied = 13;
    private const int TooManyOpenFilesInSystem = 23;
    private const int TooManyOpenFiles = 24;
    private const int QuotaExceeded = 122;

    private const int QuotaExceededOfMacOS = 69;
    private const int AccessDeniedOfWindows = WindowsFiles.ErrorBase + 5;
    private const int HandleDiskFullOfWindows = WindowsFiles.ErrorBase + 39;
    private const int DiskFullOfWindows = WindowsFiles.ErrorBase + 112;
    private const int QuotaExceededOfWindows = WindowsFiles.ErrorBase + 1295;

    /// <summary>The <see cref="Exception.HResult"/> of a full disk.</summary>
    public const int DiskFull = 28;

    /// <summary>
    /// The file would exceed this process's limit (<c>ulimit -f</c>). .NET does not report it as an <see cref="IOException"/>.
    /// </summary>
    internal const int FileTooLarge = 27;

    /// <summary>
    /// True for a full disk, a quota, missing permissions, and the limits on the size of files and the number of open files. The
    /// write failed completely or partly. Other files are not affected.
    /// </summary>
    public static bool IsCauseOf(IOException failure)
    {
        ArgumentNullException.ThrowIfNull(failure);
        return KnownReasonOf(failure) is not null;
    }

    /// <summary>True only for a full disk and a quota that is used up: deleting data helps.</summary>
    public static bool IsLackOfSpace(Exception? failure) => failure is not null && LinuxNumberOf(failure) is DiskFull or QuotaExceeded;

    /// <summary>A description of the cause, and how to check or change it.</summary>
    public static string ReasonOf(Exception failure)
    {
        ArgumentNullException.ThrowIfNull(failure);
        return KnownReasonOf(failure) ?? failure.Message;
    }

    // Translates the error numbers of Windows and macOS into those of Linux. Other numbers stay as they are.
    private static int LinuxNumberOf(Exception failure) => failure.HResult switch
    {
        AccessDeniedOfWindows => PermissionDenied,
        DiskFullOfWindows or HandleDiskFullOfWindows => DiskFull,
        QuotaExceededOfWindows => QuotaExceeded,
        QuotaExceededOfMacOS when OperatingSystem.IsMacOS() => QuotaExceeded,
        var number => number,
    };

    private static string? KnownReasonOf(Exception failure) => LinuxNumberOf(failure) switch
    {
        // .NET has its own exception for missing permissions, which FileDisk wraps.
        _ when failure is UnauthorizedAccessException || failure.InnerException is UnauthorizedAccessException =>
            $"{failure.Message.TrimEnd('.')} (check the owner and the permissions of the file and its folders)",
        PermissionDenied => $"{failure.Message.TrimEnd('.')} (check the owner and the permissions of the file and its folders)",
        TooManyOpenFilesInSystem => "the machine may open no more files (sysctl fs.file-max)",
        TooManyOpenFiles => "the process may open no more files (ulimit -n)",
        FileTooLarge => "the process may make no file that large (ulimit -f)",
        DiskFull => "the file system has no space or no inodes left (df, df -i)",
        QuotaExceeded => "a disk quota is used up (quota)",
        _ => null,
    };
}
