using System.Runtime.InteropServices;

namespace Flotilla.Machines.RocksDb;

/// <summary>The calls of RocksDB's C interface (<c>rocksdb/c.h</c>). A call that fails sets <c>error</c> to a text.</summary>
internal static unsafe partial class Rocks
{
    private const string Library = "rocksdb";

    static Rocks() => NativeLibrary.SetDllImportResolver(typeof(Rocks).Assembly, static (name, _, _) => name == Library ? Load() : 0);

    [LibraryImport(Library, EntryPoint = "rocksdb_free")]
    public static partial void Free(nint memory);

    [LibraryImport(Library, EntryPoint = "rocksdb_options_create")]
    public static partial nint CreateOptions();

    [LibraryImport(Library, EntryPoint = "rocksdb_options_destroy")]
    public static partial void FreeOptions(nint options);

    [LibraryImport(Library, EntryPoint = "rocksdb_get_options_from_string", StringMarshalling = StringMarshalling.Utf8)]
    public static partial void ParseOptions(RocksHandle from, string text, RocksHandle into, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_eventlistener_create")]
    public static partial nint CreateListener(
        nint state, delegate* unmanaged<nint, void> destroy, void* flushBegins, void* flushEnded,
        delegate* unmanaged<nint, nint, nint, void> compactionBegins, delegate* unmanaged<nint, nint, nint, void> compactionEnded,
        void* subcompactionBegins, void* subcompactionEnded,
        void* fileIngested, delegate* unmanaged<nint, uint, nint, void> backgroundError, void* stallChanged, void* memtableSealed);

    [LibraryImport(Library, EntryPoint = "rocksdb_options_add_eventlistener")]
    public static partial void AddListener(RocksHandle options, nint listener);

    [LibraryImport(Library, EntryPoint = "rocksdb_compactionjobinfo_status")]
    public static partial void GetCompactionError(nint compaction, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_compactionjobinfo_input_files_count")]
    public static partial nint CountInputs(nint compaction);

    [LibraryImport(Library, EntryPoint = "rocksdb_compactionjobinfo_input_file_at")]
    public static partial nint InputAt(nint compaction, nint index, out nint pathBytes);

    [LibraryImport(Library, EntryPoint = "rocksdb_status_ptr_get_error")]
    public static partial void GetStatusError(nint status, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_reset_status")]
    public static partial void ResetStatus(nint status);

    [LibraryImport(Library, EntryPoint = "rocksdb_open", StringMarshalling = StringMarshalling.Utf8)]
    public static partial nint Open(RocksHandle options, string folder, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_close")]
    public static partial void Close(nint db);

    [LibraryImport(Library, EntryPoint = "rocksdb_property_int", StringMarshalling = StringMarshalling.Utf8)]
    public static partial int Property(RocksHandle db, string name, out long value);

    [LibraryImport(Library, EntryPoint = "rocksdb_property_value", StringMarshalling = StringMarshalling.Utf8)]
    public static partial nint TextProperty(RocksHandle db, string name);

    [LibraryImport(Library, EntryPoint = "rocksdb_set_options", StringMarshalling = StringMarshalling.Utf8)]
    public static partial void SetOptions(RocksHandle db, int count, string[] names, string[] values, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_set_db_options", StringMarshalling = StringMarshalling.Utf8)]
    public static partial void SetDatabaseOptions(RocksHandle db, int count, string[] names, string[] values, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_approximate_sizes")]
    public static partial void ApproximateSizes(
        RocksHandle db, int ranges, byte** from, in nint fromBytes, byte** end, in nint endBytes, out long sizes, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_compact_range")]
    public static partial void Compact(RocksHandle db, ReadOnlySpan<byte> from, nint fromBytes, ReadOnlySpan<byte> end, nint endBytes);

    [LibraryImport(Library, EntryPoint = "rocksdb_disable_manual_compaction")]
    public static partial void EndCompactions(RocksHandle db);

    [LibraryImport(Library, EntryPoint = "rocksdb_readoptions_set_fill_cache")]
    public static partial void SetFillsCache(RocksHandle options, byte fills);

    [LibraryImport(Library, EntryPoint = "rocksdb_get_latest_sequence_number")]
    public static partial ulong LastSequence(RocksHandle db);

    [LibraryImport(Library, EntryPoint = "rocksdb_create_snapshot")]
    public static partial nint CreateSnapshot(RocksHandle db);

    [LibraryImport(Library, EntryPoint = "rocksdb_release_snapshot")]
    public static partial void FreeSnapshot(nint db, nint snapshot);

    [LibraryImport(Library, EntryPoint = "rocksdb_readoptions_create")]
    public static partial nint CreateReadOptions();

    [LibraryImport(Library, EntryPoint = "rocksdb_readoptions_destroy")]
    public static partial void FreeReadOptions(nint options);

    [LibraryImport(Library, EntryPoint = "rocksdb_readoptions_set_snapshot")]
    public static partial void SetSnapshot(RocksHandle options, RocksHandle snapshot);

    [LibraryImport(Library, EntryPoint = "rocksdb_readoptions_set_iterate_upper_bound")]
    public static partial void SetUpperBound(RocksHandle options, byte* key, nint keyBytes);

    [LibraryImport(Library, EntryPoint = "rocksdb_get")]
    public static partial nint Get(
        RocksHandle db, RocksHandle options, ReadOnlySpan<byte> key, nint keyBytes, out nint bytes, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_create_iterator")]
    public static partial nint CreateIterator(RocksHandle db, RocksHandle options);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_destroy")]
    public static partial void FreeIterator(nint iterator);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_seek")]
    public static partial void Seek(RocksHandle iterator, ReadOnlySpan<byte> key, nint keyBytes);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_next")]
    public static partial void Next(nint iterator);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_valid")]
    [SuppressGCTransition] // This and the next two only read a field.
    public static partial byte IsValid(nint iterator);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_key")]
    [SuppressGCTransition]
    public static partial byte* Key(nint iterator, out nint bytes);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_value")]
    [SuppressGCTransition]
    public static partial byte* Value(nint iterator, out nint bytes);

    [LibraryImport(Library, EntryPoint = "rocksdb_iter_get_error")]
    public static partial void GetError(RocksHandle iterator, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_envoptions_create")]
    public static partial nint CreateFileOptions();

    [LibraryImport(Library, EntryPoint = "rocksdb_envoptions_destroy")]
    public static partial void FreeFileOptions(nint options);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_create")]
    public static partial nint CreateWriter(RocksHandle fileOptions, RocksHandle options);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_destroy")]
    public static partial void FreeWriter(nint writer);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_open", StringMarshalling = StringMarshalling.Utf8)]
    public static partial void OpenFile(RocksHandle writer, string path, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_put")]
    public static partial void Put(
        RocksHandle writer, ReadOnlySpan<byte> key, nint keyBytes, ReadOnlySpan<byte> value, nint valueBytes, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_delete")]
    public static partial void Delete(RocksHandle writer, ReadOnlySpan<byte> key, nint keyBytes, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_delete_range")]
    public static partial void DeleteRange(
        RocksHandle writer, ReadOnlySpan<byte> from, nint fromBytes, ReadOnlySpan<byte> end, nint endBytes, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_sstfilewriter_finish")]
    public static partial void Finish(RocksHandle writer, ref nint error);

    [LibraryImport(Library, EntryPoint = "rocksdb_ingestexternalfileoptions_create")]
    public static partial nint CreateIngestOptions();

    [LibraryImport(Library, EntryPoint = "rocksdb_ingestexternalfileoptions_destroy")]
    public static partial void FreeIngestOptions(nint options);

    [LibraryImport(Library, EntryPoint = "rocksdb_ingestexternalfileoptions_set_move_files")]
    public static partial void SetMovesFiles(RocksHandle options, byte moves);

    [LibraryImport(Library, EntryPoint = "rocksdb_ingest_external_file", StringMarshalling = StringMarshalling.Utf8)]
    public static partial void Ingest(RocksHandle db, string[] paths, nint count, RocksHandle options, ref nint error);

    // Loads the native library from the folder "runtimes" beside the program. The package Flotilla.Local is an exception: it has two
    // builds of the program, which share one such folder. So if the program's folder is named after the platform, look in its parent too.
    private static nint Load()
    {
        var (system, file, needs) = LibraryOfSystem();
        var platform = $"{system}-{RuntimeInformation.ProcessArchitecture.ToString().ToLowerInvariant()}";
        var name = Path.Combine("runtimes", platform, "native", file);
        var folder = new DirectoryInfo(AppContext.BaseDirectory);
        var path = Path.Combine(folder.FullName, name);
        if (!File.Exists(path) && folder.Name == platform)
        {
            path = Path.Combine(folder.Parent!.FullName, name);
        }

        try
        {
            return NativeLibrary.Load(path);
        }
        catch (DllNotFoundException e)
        {
            throw new DllNotFoundException(
                $"RocksDB can't be loaded. A node needs the program's folder 'runtimes', {needs}. " + e.Message.Trim().Split('\n')[^1], e);
        }
    }

    private static (string System, string File, string Needs) LibraryOfSystem()
    {
        if (OperatingSystem.IsWindows())
        {
            return ("win", "rocksdb.dll", "and .NET for x64, also on an Arm CPU");
        }

        if (OperatingSystem.IsMacOS())
        {
            return ("osx", "librocksdb.dylib", "and macOS 11 or later");
        }

        var isMusl = RuntimeInformation.RuntimeIdentifier.Contains("musl", StringComparison.Ordinal) || File.Exists("/etc/alpine-release");
        return ("linux", isMusl ? "librocksdb-musl.so" : "librocksdb.so", "x64 or arm64, and glibc 2.34 or musl");
    }
}
