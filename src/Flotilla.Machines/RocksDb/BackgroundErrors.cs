using System.Runtime.InteropServices;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Listens to the errors of RocksDB's own threads, and makes it repeat a compaction that has failed. Thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>RocksDB recovers only from a full disk. After any other error, it refuses all new data until it is reopened.</item>
/// <item>A compaction that fails before it writes the <c>MANIFEST</c> has changed nothing, and its files are deleted. So this class
/// clears its error, even if a sync has failed. RocksDB then repeats the compaction after a second, with new files. If the disk was full,
/// the repeated compaction waits at the <see cref="CompactionGuard"/>.</item>
/// <item>Damaged files and errors of the <c>MANIFEST</c> are not cleared, since a repeated sync may report success for lost data
/// (hazard 9).</item>
/// </list>
/// </remarks>
internal sealed unsafe class BackgroundErrors(string folder, CompactionGuard guard)
{
    /// <summary>RocksDB's <c>BackgroundErrorReason::kCompaction</c>.</summary>
    private const uint InCompaction = 1;

    private readonly string _folder = folder;
    private readonly CompactionGuard _guard = guard;

    /// <summary>Why the last compaction has failed; null if it has succeeded.</summary>
    public IOException? OfCompaction { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Whether RocksDB refuses new data, because of an error that was not cleared.</summary>
    public bool IsStopped { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Listens to the database that is opened with these options.</summary>
    public void Listen(RocksHandle options)
    {
        // RocksDB needs a callback for every event. C's calling convention lets one empty function serve for the unused ones.
        delegate* unmanaged<void> ignore = &Ignore;
        var state = GCHandle.ToIntPtr(GCHandle.Alloc(this));
        var listener = Rocks.CreateListener(
            state, &Destroy, ignore, ignore, &CompactionBegins, &CompactionEnded,
            ignore, ignore, ignore, &OnBackgroundError, ignore, ignore);
        Rocks.AddListener(options, listener);
    }

    // The callbacks are static. RocksDB passes each of them the handle of this object as "state".
    private static BackgroundErrors InstanceOf(nint state) => (BackgroundErrors)GCHandle.FromIntPtr(state).Target!;

    private static string[] InputsOf(nint compaction)
    {
        var inputs = new string[Rocks.CountInputs(compaction)];
        for (var i = 0; i < inputs.Length; i++)
        {
            inputs[i] = Marshal.PtrToStringUTF8(Rocks.InputAt(compaction, i, out var bytes), (int)bytes);
        }

        return inputs;
    }

    [UnmanagedCallersOnly]
    private static void Ignore()
    {
    }

    [UnmanagedCallersOnly]
    private static void Destroy(nint state) => GCHandle.FromIntPtr(state).Free();

    [UnmanagedCallersOnly]
    private static void CompactionBegins(nint state, nint database, nint compaction) =>
        InstanceOf(state)._guard.WaitToBegin(InputsOf(compaction));

    [UnmanagedCallersOnly]
    private static void CompactionEnded(nint state, nint database, nint compaction)
    {
        InstanceOf(state)._guard.NoteEnded(InputsOf(compaction));
        nint error = 0;
        Rocks.GetCompactionError(compaction, ref error);
        if (error == 0)
        {
            InstanceOf(state).OfCompaction = null;
            InstanceOf(state)._guard.StopHoldingBack();
        }

        Rocks.Free(error);
    }

    [UnmanagedCallersOnly]
    private static void OnBackgroundError(nint state, uint reason, nint status)
    {
        var errors = InstanceOf(state);
        nint error = 0;
        Rocks.GetStatusError(status, ref error);
        if (RocksErrors.Take(error, errors._folder) is not { } failure)
        {
            return;
        }

        var mayRetry = reason == InCompaction && failure is not DamagedRecordsException && !RocksErrors.IsOfManifest(failure);
        if (!mayRetry)
        {
            errors.IsStopped = true;
            return;
        }

        // Clear the error inside RocksDB, so that it repeats the compaction.
        errors.OfCompaction = failure;
        Rocks.ResetStatus(status);
        if (failure.HResult == NoSpace.DiskFull)
        {
            errors._guard.HoldBack();
        }
    }
}
