using System.Runtime.InteropServices;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// A reference-counted handle of a native RocksDB object. The object is freed only after the last call that uses it, and keeps its
/// owner (such as the database of an iterator) alive until then. So a late reader gets <see cref="ObjectDisposedException"/>, and never
/// touches freed memory.
/// </summary>
internal sealed class RocksHandle : SafeHandle
{
    private readonly Action<nint> _free;
    private readonly RocksHandle? _owner;

    public RocksHandle(Func<nint> create, Action<nint> free, RocksHandle? owner = null)
        : base(0, ownsHandle: true)
    {
        var isHeld = false;
        owner?.DangerousAddRef(ref isHeld);
        _free = free;
        _owner = owner;
        try
        {
            SetHandle(create());
        }
        finally
        {
            // ReleaseHandle never runs for an invalid handle, so the owner must be released here.
            if (IsInvalid)
            {
                owner?.DangerousRelease();
            }
        }
    }

    public override bool IsInvalid => handle == 0;

    protected override bool ReleaseHandle()
    {
        _free(handle);
        _owner?.DangerousRelease();
        return true;
    }
}
