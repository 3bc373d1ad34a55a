using System.Runtime.InteropServices;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// An object of RocksDB. It is freed after the last call that uses it, and before the object that it belongs to. So a late reader gets
/// <see cref="ObjectDisposedException"/>, and never freed memory.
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
        (_free, _owner) = (free, owner);
        try
        {
            SetHandle(create());
        }
        finally
        {
            (IsInvalid ? owner : null)?.DangerousRelease();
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
