using System.Runtime.CompilerServices;
using Flotilla.Machines.Disk;
using Flotilla.Testing.Records;

namespace Flotilla.Testing.Machines;

/// <summary>A folder of a host's disk, as one process sees it. Nothing works once that process is dead.</summary>
/// <param name="process">The process.</param>
/// <param name="disk">The disk that the host had when the process opened the directory.</param>
/// <param name="path">The path of the disk's root, for messages.</param>
/// <param name="folder">The folder; empty for the root.</param>
internal sealed class SimulatedDirectory(SimulatedProcess process, SimulatedDisk disk, string path, string folder) : IDirectory
{
    private static readonly ConditionalWeakTable<SimulatedDisk, HashSet<string>> Locks = [];

    public long FreeBytes => Disk.FreeBytes;

    public long TotalBytes => Disk.CapacityBytes + Disk.ForeignBytes;

    public long UsedBytes => Disk.UsedBytes;

    private SimulatedDisk Disk => process.IsDead ? throw new IOException("The process was killed.") : disk;

    public IReadOnlyList<string> List() => Disk.ListIn(folder);

    public IDiskFile Open(string name) => Disk.Open(NameOf(name));

    public void Rename(string from, string to) => Disk.Rename(NameOf(from), NameOf(to));

    public void Delete(string name) => Disk.Delete(NameOf(name));

    public void SyncDirectory() => Disk.SyncDirectory(folder);

    public string PathOf(string name) => $"{path}/{NameOf(name)}";

    public IDirectory Folder(string name) => new SimulatedDirectory(process, Disk, path, NameOf(name));

    public IRecordDisk OpenRecords() =>
        process.Host.Records = new SimulatedRecordDisk(this) { Shrinks = process.Host.ShrinksRecords };

    public void MoveFolder(string name, string into)
    {
        foreach (var file in Disk.ListIn(NameOf($"{into}/{name}")).Count == 0 ? Disk.ListIn(NameOf(name)) : [])
        {
            disk.SetContent(NameOf($"{into}/{name}/{file}"), disk.Content(NameOf($"{name}/{file}")));
            disk.Remove(NameOf($"{name}/{file}"));
        }
    }

    public IDisposable? TryLock(string name)
    {
        Open(name).Dispose();
        var locks = Locks.GetOrCreateValue(disk);
        return locks.Add(NameOf(name)) ? new Held(process, () => locks.Remove(NameOf(name))) : null;
    }

    public bool IsLocked(string name) =>
        process.Host.Disk == disk && List().Contains(name, StringComparer.Ordinal) && Locks.GetOrCreateValue(disk).Contains(NameOf(name));

    private string NameOf(string name) => folder.Length == 0 ? name : $"{folder}/{name}";

    private sealed class Held : IDisposable
    {
        private Action? _release;

        public Held(SimulatedProcess process, Action release)
        {
            _release = release;
            process.Handles.Add(Dispose);
        }

        public void Dispose()
        {
            _release?.Invoke();
            _release = null;
        }
    }
}
