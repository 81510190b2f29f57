/* Keep Ctrl-C from aborting the compiled package. setup.py includes this header in every C file.
 *
 * CPython runs signal handlers while it multiplies integers of more than 30 bits, so a product can
 * raise KeyboardInterrupt. mypyc takes any error of a product for a lack of memory, and aborts the
 * process (CPyTagged_Multiply_ in its int_ops.c). This wrapper finishes the product, and lets the
 * interpreter raise the exception as soon as it next runs Python code.
 *
 * Using the type i64 instead would not be enough, because some products need more than 64 bits, and
 * any time beyond 18 minutes has more than 30.
 */
#define PY_SSIZE_T_CLEAN /* A file of mypyc defines this before it includes Python.h. */
#include <Python.h>

static inline int raise_postponed(void *exception) {
    PyErr_SetObject(PyExceptionInstance_Class((PyObject *)exception), (PyObject *)exception);
    Py_DECREF((PyObject *)exception);
    return -1;
}

static inline PyObject *multiply_and_postpone_interrupt(PyObject *left, PyObject *right) {
    for (;;) {
        PyObject *product = PyNumber_Multiply(left, right);
        if (product != NULL || !PyLong_CheckExact(left) || !PyLong_CheckExact(right)) {
            return product;
        }
        if (PyErr_ExceptionMatches(PyExc_MemoryError) || PyErr_ExceptionMatches(PyExc_OverflowError)) {
            return NULL; /* Any other exception comes from a signal handler. */
        }
        PyObject *type, *exception, *traceback;
        PyErr_Fetch(&type, &exception, &traceback);
        PyErr_NormalizeException(&type, &exception, &traceback);
        if (Py_AddPendingCall(raise_postponed, exception) != 0) {
            PyErr_Restore(type, exception, traceback);
            return NULL;
        }
        Py_DECREF(type);
        Py_XDECREF(traceback);
    }
}

#define PyNumber_Multiply multiply_and_postpone_interrupt
